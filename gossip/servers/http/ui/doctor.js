// Problems: failed members, and the findings of `gossip doctor` on this agent.

import { $, Rows, command, make, mark } from "./dom.js"
import { ask, pool } from "./live.js"
import { ago } from "./times.js"
import { bdi, count, failure } from "./words.js"

// The doctor probes many members, so the page polls it rarely in a large pool.
const RARELY = 60000
const OFTEN = 10000
const SMALL_POOL = 16
const MEMBERS = 4 // maximum number of failed members listed
const MARKS = { FAIL: "critical", WARN: "warning", NOTE: "left", OVER: "left" }

/** The last findings, without failed members, for which the stream has newer data. */
export let findings = []
let asked = { at: -Infinity, about: "", done: true }
let timer

/** Polls the doctor if it is due. `about` changes when a member joins or leaves. */
async function examine(about, changed) {
  // Poll on a timer, too: a worker's problem causes no event in the stream, and so no redraw.
  clearTimeout(timer)
  timer = setTimeout(examine, 1000, about, changed)
  if (document.hidden || !$("#headline").offsetParent) return
  const pause = about === asked.about && pool.members.size > SMALL_POOL ? RARELY : OFTEN
  if (!asked.done || performance.now() < asked.at + pause) return
  asked = { at: performance.now(), about, done: false }
  try {
    const answer = await ask("/v1/gossip/doctor")
    const all = answer.ok ? (await answer.json()).findings : []
    const before = JSON.stringify(findings)
    findings = all.filter(each => each.code !== "members")
    if (JSON.stringify(findings) !== before) changed()
  } catch {
    /* the agent is unreachable, which the page already reports */
  }
  asked.done = true
}

const rows = new Rows(
  $("#findings"),
  () => make("li"),
  (row, one) => row.replaceChildren(...(one.code ? finding(one) : member(one))),
)

const finding = ({ level, text, at, line }) => [
  mark(MARKS[level]),
  make("bdi", {}, text),
  ...(line ? [make("p", {}, `Run this on ${bdi(at)}:`), command(line)] : []),
]

function member({ name, since, why, more }) {
  const link = (place, text) => make("a", { href: `#/members${place}` }, text)
  if (more) return [mark("failed"), link("", `and ${count(more, "more member")}`)]
  return [
    mark("failed"),
    link(`/${encodeURIComponent(name)}`, `${bdi(name)} has failed`),
    ago(since),
    make("p", {}, failure(why)),
  ]
}

/** changed: called when new findings have arrived. */
export function showFindings(changed) {
  const failed = [...pool.members]
    .filter(([, each]) => each.status === "failed")
    .map(([name, { since, why }]) => ({ name, since, why }))
    .sort((a, b) => b.since - a.since)
  examine(`${pool.agent.ready} ${pool.members.size} ${failed.length}`, changed)
  const more = failed.length > MEMBERS ? [{ more: failed.length - MEMBERS }] : []
  const shown = [...findings, ...failed.slice(0, MEMBERS), ...more]
  rows.show(shown.map((each, at) => [at, each]))
  $("#findings-card").hidden = !shown.length
}
