// Builds the page's sentences from data. No DOM access.

/** `1,000` */
export const digits = new Intl.NumberFormat("en").format

/** `1 member`, `1,000 members` */
export const count = (many, thing) => `${digits(many)} ${thing}${many === 1 ? "" : "s"}`

/** `0.25`, `12`, `1,250` */
export const rounded = value => digits(value < 100 ? +value.toPrecision(2) : Math.round(value))

/** `12 %` */
export const percent = share => `${rounded(100 * share)} %`

/** A short time: `0.25 ms`, `1.5 s`. */
export const duration = seconds =>
  seconds < 1 ? `${rounded(1000 * seconds)} ms` : `${rounded(seconds)} s`

/** A time in one unit: `42 s`, `5 min`. */
export function span(seconds) {
  if (seconds < 10) return `${Math.max(0, Math.round(seconds * 10) / 10)} s`
  if (seconds < 60) return `${Math.round(seconds)} s`
  if (seconds < 3600) return `${Math.round(seconds / 60)} min`
  if (seconds < 48 * 3600) return `${Math.round(seconds / 3600)} h`
  return count(Math.round(seconds / 86400), "day")
}

/** Marks a name for bidirectional isolation, so that a right-to-left name cannot reorder the text
 * around it. `make` wraps the marked part in a `<bdi>`. */
export const bdi = name => `\u2068${`${name}`.replace(/[\u2066-\u2069]/g, "")}\u2069`

/** Spells out the characters that take no room, such as a BOM or a return: `\u{feff}`. */
export const visible = text =>
  text.replace(
    /(?![\t\n])[\p{Cc}\p{Cf}\p{Default_Ignorable_Code_Point}]/gu,
    it => `\\u{${it.codePointAt().toString(16)}}`,
  )

/** `a`, `a and b`, `a, b and 3 more`. */
export function list(names, all = names.length) {
  const shown = names.slice(0, all > 3 ? 2 : 3).map(bdi)
  const more = all - shown.length
  if (more) return `${shown.join(", ")} and ${digits(more)} more`
  return shown.length < 2 ? shown.join("") : `${shown.slice(0, -1).join(", ")} and ${shown.at(-1)}`
}

/** The statuses of a member that is in trouble, but has not failed. */
export const TROUBLED = ["suspect", "silent", "unstable"]

/** The status icon of each level of a finding. */
export const LEVELS = { FAIL: "critical", WARN: "warning", NOTE: "left", OVER: "left" }

/** The statuses of a member that nobody misses. */
export const GONE = ["left", "replaced"]

/** The pairs of a name and a member, without those that are gone. */
export const present = members => [...members].filter(([, each]) => !GONE.includes(each.status))

/** Why a member failed, as far as this agent knows. */
export function failure(why) {
  if (!why) return "It does not answer."
  if (why.cause === "crashed") return "Its process has ended: its machine refuses connections."
  const others = why.confirmations ? `, nor to ${count(why.confirmations, "other")},` : ""
  const time = why.suspect_for ? ` within ${span(why.suspect_for)}` : ""
  return `No answer to ${bdi(why.by)}${others}${time}.`
}

/** What is known of a worker that accepts connections, but does not answer. */
export const blocked = pid =>
  `Its event loop is blocked, or its process${pid ? `, PID ${pid},` : ""} is stopped.`

/** A check that does not pass, with its reason. It has no marks of `bdi`, so it can be cut. */
export function problem({ name, type, output, notes }) {
  if (type === "maintenance") return `In maintenance: ${notes}`
  const silence = type === "ttl" ? "it has not reported that it works" : "it gives no reason"
  return `${name}: ${output || silence}`
}

/** Why an instance does not pass: the fault of its member, or else each failing check. Each reason
 * has a `text`, and may have the time `at` which it has arrived. */
export function reasons({ node, cut_off: state, problems }, members) {
  if (!state) return problems.map(each => ({ text: problem(each), at: each.output && each.at }))
  if (state !== "failed") return [{ text: `${bdi(node)} is ${state}.` }]
  return [{ text: `${bdi(node)} has failed. ${failure(members.get(node)?.why)}` }]
}

const isPlain = word => /^\w[\w.@:-]*$/.test(word)

/** A text as one word of a shell. */
const quoted = word => (isPlain(word) ? word : `'${word.replaceAll("'", "'\\''")}'`)

/** The command that starts another member of the agent's pool. */
export function joining({ address, label, encrypted, datacenter }) {
  const words = ["gossip agent --join", quoted(address)]
  if (label) words.push("--label", quoted(label))
  if (datacenter !== "dc1") words.push("--datacenter", quoted(datacenter))
  const isLocal = /^(127\.|\[::1\])/.test(address)
  // On this machine the port is taken. An agent that takes a free one adds a suffix to its name,
  // which would else be that of this one.
  const place = isLocal ? address : address.replace(/.*:/, "ITS-IP:")
  words.push("--bind", quoted(`${place} or free`))
  if (encrypted) words.push("--key-file KEY-FILE")
  else if (!isLocal) words.push("--plaintext")
  return words.join(" ")
}

/** The commands that help with a member: `gossip why`, and those that its verdict suggests. */
export function commands(name, suggests = []) {
  const word = isPlain(name) ? name : `-- ${quoted(name)}`
  const line = each => (each === "doctor" ? "gossip doctor" : `gossip ${each} ${word}`)
  return ["why", ...suggests].map(line)
}

/** Describes a feed item: the status for its icon, a title and a text. */
export function item({ kind, names, services, nodes, count: many, text, why }) {
  const who = list(nodes, many)
  const what = services > 3 ? count(services, "service") : list(names)
  const s = services > 1 ? "" : "s"
  const checks = services > 3 ? count(services, "check") : `Check${s ? "" : "s"} ${what}`
  const together = why?.cause === "crashed" ? "Their processes have ended." : "They do not answer."
  const titles = {
    started: ["new", "This agent started", "It has not seen what happened before."],
    "failed-earlier": ["failed", `${who} failed`, "That was before this agent started."],
    dismissed: ["left", `The failed workers of ${names[0] ? what : "an app"} were dismissed`],
    joined: ["alive", `${who} joined`],
    left: ["left", `${who} left`],
    failed: ["failed", `${who} failed`, many === 1 ? failure(why) : together],
    restarted: ["alive", `${who} restarted`, "It took only a moment."],
    healed: ["alive", "Failed members are back", text],
    event: ["event", `Event ${what}`, text],
    registered: ["new", `${what} registered`, `on ${who}`],
    deregistered: ["left", `${what} deregistered`, `on ${who}`],
    maintenance: ["left", `Maintenance ${names[0] ? `of ${what} ` : ""}on ${who}`, text],
    maintained: ["passing", `Maintenance on ${who} ended`],
    "check-passing": ["passing", `${checks} no longer fail${s} on ${who}`],
    "check-warning": ["warning", `${checks} warn${s} on ${who}`, text],
    "check-critical": ["critical", `${checks} fail${s} on ${who}`, text],
    passing: ["passing", `${what} work${s} on ${who}`, text],
    warning: ["warning", `${what} warn${s} on ${who}`, text],
    critical: ["critical", `${what} fail${s} on ${who}`, text],
  }
  return titles[kind] ?? ["new", kind, text]
}
