// Builds the page's sentences from data. No DOM access.

/** `1,000` */
export const digits = new Intl.NumberFormat("en").format

/** `1 member`, `1,000 members` */
export const count = (many, thing) => `${digits(many)} ${thing}${many === 1 ? "" : "s"}`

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

/** `a`, `a and b`, `a, b and 3 more`. */
export function list(names, all = names.length) {
  const shown = names.slice(0, all > 3 ? 2 : 3).map(bdi)
  const more = all - shown.length
  if (more) return `${shown.join(", ")} and ${digits(more)} more`
  return shown.length < 2 ? shown.join("") : `${shown.slice(0, -1).join(", ")} and ${shown.at(-1)}`
}

/** The statuses of a member that is in trouble, but has not failed. */
export const TROUBLED = ["suspect", "silent", "unstable"]

/** Why a member failed, as far as this agent knows. */
export function failure(why) {
  if (!why) return "It does not answer."
  if (why.cause === "crashed") return "Its process has ended: its machine refuses connections."
  const others = why.confirmations ? `, nor to ${count(why.confirmations, "other")},` : ""
  const time = why.suspect_for ? ` within ${span(why.suspect_for)}` : ""
  return `No answer to ${bdi(why.by)}${others}${time}.`
}

/** Whether an instance is only down because its member has failed, or is silent or unstable. */
const isCutOff = instance => instance.own !== instance.status

/** Why an instance does not pass its checks. */
export function reason(instance, members) {
  if (isCutOff(instance)) {
    const { status, why } = members.get(instance.node) ?? {}
    if (status === "silent" || status === "unstable") return `${bdi(instance.node)} is ${status}.`
    return `${bdi(instance.node)} has failed. ${failure(why)}`
  }
  const [{ name, type, output }] = instance.problems
  if (output) return output
  return type === "ttl" ? "It has not reported yet that it works." : `${bdi(name)} gives no reason.`
}

const ORDER = ["critical", "warning", "passing"]

/** A service with its instances, the worst first. */
export function summary(name, row) {
  const instances = Object.values(row.instances)
  const rank = instance => ORDER.indexOf(instance.status)
  instances.sort((a, b) => rank(a) - rank(b) || (a.node < b.node ? -1 : 1))
  const up = instances.filter(each => each.status !== "critical").length
  return { key: name, name: instances[0].name, instances, up, status: instances[0].status }
}

/** Sorts by the share of working instances, so 1 of 3 precedes 29 of 30; then by warnings. */
export function worseFirst(a, b) {
  const share = each => each.up / each.instances.length
  const rank = each => ORDER.indexOf(each.status)
  return share(a) - share(b) || rank(a) - rank(b) || (a.key < b.key ? -1 : 1)
}

/** The page's headline and its explanation. findings: from `gossip doctor`. */
export function headline(agent, services, members, findings) {
  if (!agent.ready) {
    return [
      "This agent has not heard from its pool yet",
      "It goes on calling its seeds. Until one answers, it knows only itself.",
    ]
  }
  if (agent.isolated) {
    const text = "No other member answers: check its network. What you see here is as it was."
    return [`${bdi(agent.name)} is cut off from its pool`, text]
  }
  const ill = services.filter(each => each.status === "critical")
  const failed = [...members].filter(([, member]) => member.status === "failed")
  if (ill.some(isAffected)) return ofAffected(failed, ill, members)
  if (ill.length) return [ofServices(ill), reasons(ill, members)]
  const warned = services.filter(each => each.status === "warning")
  if (warned.length) {
    const verb = warned.length > 1 ? "work" : "works"
    const title = `${list(warned.map(each => each.name))} ${verb}, with a warning`
    return [title, reasons(warned, members)]
  }
  if (failed.length) return ofMembers(failed)
  const fault = findings.find(each => each.level === "FAIL" || isOfApp(each))
  if (fault && isOfApp(fault)) return ["An app has a problem", bdi(fault.text)]
  if (fault) return [`Something is wrong at ${bdi(agent.name)}`, bdi(fault.text)]
  if (!services.length) {
    return [
      "No services yet",
      `${count(members.size, "member")} of the pool, and none has a service.`,
    ]
  }
  return ["Everything works", "Every instance passes its checks, and no member has failed."]
}

const APP_CODES =
  /^(blocked|failover|function|handover|job|limit|no-store|overload|owner|shared|store|task-)/
const isOfApp = finding => finding.level !== "NOTE" && APP_CODES.test(finding.code)

const isAffected = service => service.instances.some(isCutOff)

function ofMembers(failed) {
  const names = failed.map(([name]) => name)
  if (failed.length === 1) return [`${bdi(names[0])} has failed`, failure(failed[0][1].why)]
  return [`${count(failed.length, "member")} have failed`, `${list(names)}.`]
}

/** Lists the cause first, then its consequences. */
function ofAffected(failed, ill, members) {
  if (!failed.length) return [ofServices(ill), reasons(ill, members)]
  const [title, text] = ofMembers(failed)
  const names = services => list(services.map(each => each.name))
  const are = services => (services.length === 1 ? "is" : "are")
  const affected = ill.filter(isAffected)
  const down = affected.filter(each => !each.up)
  const others = ill.filter(each => !isAffected(each))
  return [
    `${title}; ${count(affected.length, "service")} ${are(affected)} affected`,
    text +
      (down.length ? ` ${names(down)} ${are(down)} down.` : "") +
      (others.length ? ` Checks of ${names(others)} fail for another reason.` : ""),
  ]
}

function ofServices(ill) {
  const [first] = ill
  if (ill.length > 1) return `${list(ill.map(each => each.name))} have instances that fail`
  if (!first.up) return `${bdi(first.name)} is down`
  return `${bdi(first.name)} is down to ${first.up} of ${count(first.instances.length, "instance")}`
}

function reasons(ill, members) {
  const told = new Map()
  for (const service of ill) {
    for (const instance of service.instances) {
      if (instance.status !== service.status) continue
      const text = reason(instance, members).split("\n")[0].slice(0, 160)
      const nodes = told.get(text) ?? new Set()
      told.set(text, isCutOff(instance) ? nodes : nodes.add(instance.node))
    }
  }
  const [[text, nodes]] = told
  const more = told.size > 1 ? " The list below has the other reasons." : ""
  const where = nodes.size ? `On ${list([...nodes])}: ` : ""
  return `${where}${text.replace(/[.:\s]+$/, "")}.${more}`
}

/** The command that starts another member. On other machines it needs an address and the key. */
export function joining(seed) {
  const isHere = /^(127\.|\[::1\])/.test(seed)
  return `gossip agent --join ${seed}${isHere ? "" : " --bind ITS-ADDRESS --key-file gossip.key"}`
}

/** The commands that help with a member. They are built here, not parsed from the verdict of
 * `gossip why`, into which a member's name could inject other commands. */
export function commands(name, verdict) {
  const word = /^\w[\w.@-]*$/.test(name) ? name : `-- '${name.replaceAll("'", "'\\''")}'`
  const next = [`force-leave ${word}`, "doctor"]
  const named = next.filter(each => verdict.includes(`gossip ${each.split(" ")[0]}`))
  return [`why ${word}`, ...named].map(each => `gossip ${each}`)
}

/** Describes a feed item: the status for its icon, a title and a text. */
export function item({ kind, names, services, nodes, count: many, text, why }) {
  const who = list(nodes, many)
  const what = services > 3 ? count(services, "service") : list(names)
  const s = services > 1 ? "" : "s"
  const together = why?.cause === "crashed" ? "Their processes have ended." : "They do not answer."
  const titles = {
    joined: ["alive", `${who} joined`],
    left: ["left", `${who} left`],
    failed: ["failed", `${who} failed`, many === 1 ? failure(why) : together],
    restarted: ["alive", `${who} restarted`, "It took only a moment."],
    healed: ["alive", "Failed members are back", text],
    event: ["event", `Event ${what}`, text],
    registered: ["new", `${what} registered`, `on ${who}`],
    deregistered: ["left", `${what} deregistered`, `on ${who}`],
    passing: ["passing", `${what} work${s} on ${who}`, text],
    warning: ["warning", `${what} warn${s} on ${who}`, text],
    critical: ["critical", `${what} fail${s} on ${who}`, text],
  }
  return titles[kind] ?? ["new", kind, text]
}
