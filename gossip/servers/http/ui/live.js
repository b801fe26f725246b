// The page's only way to read from the agent.
//
// A visible tab sends one request a second, which the agent answers at once. No request waits for
// a change, because a browser has only six connections to the agent for all of its tabs. A response
// has what has changed in the pool, and the state of each report that the tab shows.

const PAUSE = 1000
const LIVE_FOR = 5000 // after the last response
const TIMEOUT = 30000
const TABLES = ["members", "services", "nodes", "news"]

/** The state of the pool. Each table is a map of rows by name. */
export const pool = { agent: null }

/** The state of the connection. problem: why the last request has failed. isRefused: whether it
 * has failed for lack of access. */
export const link = { answeredAt: -Infinity, problem: "", isRefused: false }

let since = ""
let clock = 0 // how far the agent's clock is ahead of this one, in seconds
let readings = new Map()
let shown = new Map()
let isUrgent = false
let wake = () => {}
let request = new AbortController()

/** The agent's time, in Unix seconds. */
export const now = () => Date.now() / 1000 + clock

/** Whether the page shows what the agent knows now. */
export const isLive = () => !link.problem && Date.now() < link.answeredAt + LIVE_FOR

/** Returns the state of a report, and keeps it up to date for as long as each drawing reads it.
 *
 * It has a `value`, or an `error` that says why it has none, or neither before its first result.
 * `at` is when the agent began to read it, which `took` some seconds. */
export function read(name, argument = "") {
  const key = `${name}:${argument}`
  const reading = shown.get(key) ?? readings.get(key) ?? { name, argument, version: "" }
  shown.set(key, reading)
  return "value" in reading || !link.problem ? reading : { error: link.problem }
}

/** Runs `draw`. From then on, the agent is asked for exactly the reports that it has read. */
export function drawing(draw) {
  shown = new Map()
  draw()
  if ([...shown.keys()].some(key => !readings.has(key))) askNow()
  readings = shown
}

/** Stores the token for the life of this tab. */
export function useToken(token) {
  sessionStorage.setItem("token", token)
  askNow()
}

/** Drops the token, and what the tab has read with it. That needs no answer of the agent. */
export function signOut() {
  sessionStorage.removeItem("token")
  request.abort()
  forget()
  Object.assign(link, { problem: "You have signed out.", isRefused: true })
  askNow()
}

export const hasToken = () => sessionStorage.getItem("token") !== null

function askNow() {
  isUrgent = true
  wake()
}

/** Asks the agent for ever, and calls `changed` after each response or failure. */
export async function follow(changed) {
  document.addEventListener("visibilitychange", askNow)
  for (forget(); ; ) {
    isUrgent = false
    if (!document.hidden) {
      await update()
      changed()
    }
    if (isUrgent) continue
    await new Promise(resolve => {
      wake = resolve
      setTimeout(resolve, PAUSE)
    })
  }
}

class Failure extends Error {}
class Refusal extends Failure {}

async function update() {
  const asked = [...readings.values()]
  const query = new URLSearchParams({ since })
  for (const each of asked) query.append("read", `${each.name}:${each.version}:${each.argument}`)
  const { signal } = (request = new AbortController())
  try {
    const message = await ask(query, signal)
    signal.throwIfAborted()
    take(message, asked)
    Object.assign(link, { answeredAt: Date.now(), problem: "", isRefused: false })
  } catch (error) {
    if (signal.aborted) return
    link.problem = error instanceof Failure ? error.message : "The agent does not answer."
    link.isRefused = error instanceof Refusal
    if (link.isRefused) forget()
  }
}

async function ask(query, signal) {
  const token = sessionStorage.getItem("token")
  if (/[^ -~]/.test(token ?? "")) throw new Refusal("A token has only ASCII characters.")
  const response = await fetch(`/v1/gossip/page?${query}`, {
    headers: token ? { "X-Consul-Token": token } : {},
    signal: AbortSignal.any([signal, AbortSignal.timeout(TIMEOUT)]),
    cache: "no-store",
  })
  if (response.ok) return response.json()
  // The agent gives its reasons in plain text. A page of HTML comes from a proxy.
  const isPlain = response.headers.get("Content-Type")?.startsWith("text/plain")
  const reason = isPlain ? (await response.text()).trim().replace(/\.$/, "") : ""
  if (response.status === 403) throw new Refusal(`${reason || "Permission denied"}.`)
  throw new Failure(`The agent cannot be read: ${reason || `status ${response.status}`}.`)
}

function take(message, asked) {
  pool.agent = message.agent
  clock = message.agent.now - Date.now() / 1000
  since = message.version
  for (const name of TABLES) {
    if (message.complete) pool[name] = new Map()
    for (const [key, row] of Object.entries(message.tables[name] ?? {})) {
      if (row === null) pool[name].delete(key)
      else pool[name].set(key, row)
    }
  }
  for (const [at, report] of message.reports.entries()) {
    const reading = asked[at]
    if (report.version !== reading.version) {
      delete reading.value
      delete reading.error
    }
    Object.assign(reading, report)
  }
}

/** A tab without access shows nothing of the pool. */
function forget() {
  pool.agent = null
  since = ""
  for (const name of TABLES) pool[name] = new Map()
  readings = new Map()
}
