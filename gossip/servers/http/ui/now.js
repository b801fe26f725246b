// The overview: problems, services and recent activity.

import { showFindings } from "./doctor.js"
import { $, Rows, facts, linkTo, make, mark, spoken, write } from "./dom.js"
import { headline } from "./headline.js"
import { pool, read } from "./live.js"
import { ago, date } from "./times.js"
import { LEVELS, bdi, count, digits, item, joining, present, reasons } from "./words.js"

const CELLS = 20 // maximum number of instances drawn individually
const FAILING = 2 // failing instances listed in an automatically expanded service
const PASSING = 50 // passing instances listed in a service that the user expanded

const services = new Rows(
  $("#services"),
  () => {
    const body = make("div", { class: "instances" })
    const head = make("summary", { onclick: () => (box.chosen = true) })
    const box = make("details", { class: "service" }, head, body)
    box.addEventListener("toggle", () => open(box))
    return box
  },
  (box, service) => {
    box.service = service
    if (!box.chosen) box.open = service.status !== "passing"
    write(box.firstElementChild, line(service))
    open(box)
  },
)

function line({ name, instances, up, status }, what = "instance") {
  const isKnown = status !== "unknown"
  const cells = instances.slice(0, CELLS).map(each => make("i", { class: each.status }))
  const all = instances.length
  const part = make("b", {}, isKnown ? `${up}` : "?")
  return [
    mark(status),
    make("b", {}, bdi(name)),
    make("span", { class: "cells", "aria-hidden": "true" }, isKnown && cells),
    make("span", { class: "count", "aria-hidden": "true" }, part, ` / ${all}`),
    spoken(isKnown ? `${status}, ${up} of ${count(all, what)} up` : count(all, what)),
  ]
}

/** Renders the content only while it is visible. */
function open(box) {
  if (!box.open) return write(box.lastElementChild)
  const { instances } = box.service
  const ill = instances.filter(each => each.status !== "passing")
  const well = instances.slice(ill.length)
  const [failing, passing] = box.chosen ? [ill.length, PASSING] : [FAILING, 0]
  const onclick = () => {
    box.chosen = true
    open(box)
  }
  const more = []
  if (ill.length > failing) {
    more.push(make("button", { onclick }, `Show all ${ill.length} that fail`))
  }
  if (box.chosen && well.length > passing) {
    more.push(make("p", {}, `and ${count(well.length - passing, "more instance")} that work`))
  }
  const why = each =>
    each.reasons.map(({ text, at }) => [make("code", {}, text), at && received(at)])
  write(
    box.lastElementChild,
    ...ill
      .slice(0, failing)
      .map(each => make("div", { class: `ill ${each.status}` }, place(each), why(each))),
    ...well.slice(0, passing).map(each => make("div", {}, place(each))),
    ...more,
  )
}

const received = at => make("small", {}, "This output arrived ", ago(at))

const place = each =>
  make(
    "p",
    {},
    mark(each.status),
    linkTo("members", each.node, bdi(each.node)),
    make("span", { title: "The ID of the instance" }, each.id !== each.name && bdi(each.id)),
    make("span", {}, each.address.replace(/:0$/, "")),
    make("span", {}, each.tags.map(bdi).join(", ")),
    ago(each.since),
  )

const news = new Rows(
  $("#news"),
  () => make("li"),
  (row, one) => {
    const [status, title, text] = item(one)
    write(
      row,
      mark(status),
      make("b", {}, title),
      date(one.at),
      text && make("p", {}, text),
    )
  },
)

/** The services to display, with the reasons for their failures. */
function summaries() {
  const explained = each => ({
    ...each,
    reasons: reasons(each, pool.members),
    // The catalog defers the failure of an agent.
    since: each.cut_off === "failed" ? pool.members.get(each.node)?.since : each.since,
  })
  return [...pool.services]
    .map(([key, row]) => ({ ...row, key, instances: Object.values(row.instances).map(explained) }))
    .sort((a, b) => a.rank[0] - b.rank[0] || a.rank[1] - b.rank[1] || (a.key < b.key ? -1 : 1))
}

/** An app looks like a service whose instances are its workers. */
function app({ name, level, is_checked, workers, well, errors, exceptions }) {
  const instances = Object.values(workers).map(each => ({ status: LEVELS[each] ?? "passing" }))
  instances.sort((a, b) => (a.status === "passing") - (b.status === "passing"))
  const status = LEVELS[level] ?? (is_checked ? "passing" : "unknown")
  const row = line({ name: name ?? "Name not known yet", instances, up: well, status }, "worker")
  const totals = `${count(errors, "failed call")} and ${count(exceptions, "exception")}`
  return make(
    "div",
    { class: "service" },
    linkTo("apps", name ?? "", row),
    errors + exceptions > 0 && make("p", { class: "totals" }, totals, " since the workers started"),
  )
}

/** What the overview shows until the agent has answered. */
const unknown = error => ({
  headline: { kind: error ? "unread" : "looking" },
  apps: [],
  findings: [],
  failed: [],
  failed_count: 0,
  error,
})

export function showNow({ filter }) {
  const reading = read("verdict")
  const verdict = reading.value ?? unknown(reading.error)
  const all = summaries()
  const found = all.filter(({ name, instances }) =>
    filter(name, ...instances.flatMap(each => [each.node, each.id, ...each.tags])),
  )
  services.show(found.map(each => [each.key, each]))
  const wanted = verdict.apps.filter(each => filter(each.name ?? "", ...Object.keys(each.workers)))
  write($("#app-list"), wanted.map(app))
  $("#apps-card").hidden = !wanted.length
  const [title, text] = headline(verdict, pool)
  const level = verdict.level ?? verdict.headline.level
  write($("#headline"), level && mark(LEVELS[level]), title)
  write($("#because"), text)
  showFacts(all, verdict)
  showFindings(verdict)
  news.show([...pool.news].sort(([a, one], [b, other]) => other.at - one.at || b - a))
  $("#alone").hidden = present(pool.members).length > 1
  write($("#join"), joining(pool.agent))
  showEmpty(all.length, found.length)
}

function showFacts(all, { failed_count }) {
  const members = present(pool.members)
  const up = members.filter(([, each]) => each.status !== "failed").length
  const times = Object.values(read("distances").value ?? {}).sort((a, b) => a - b)
  const middle = times[times.length >> 1]
  const well = all.filter(each => each.status === "passing").length
  const total = Math.max(members.length, up + failed_count)
  const rows = [["Members alive", digits(up), `of ${digits(total)}`]]
  if (all.length) rows.push(["Services healthy", digits(well), `of ${digits(all.length)}`])
  if (middle !== undefined) rows.push(["Round trip", middle.toFixed(1), "ms, median"])
  write(
    $("#facts"),
    facts(rows.map(([name, value, more]) => [name, `${value} `, make("small", {}, more)])),
  )
}

function showEmpty(all, found) {
  const command = `curl -X PUT -d '{"Name": "web", "Port": 80}'`
  const path = "/v1/agent/service/register"
  const box = $("#no-services")
  $("#services").hidden = !found
  box.hidden = found > 0
  if (all) write(box, make("p", {}, "No service has this text in its name, tags or members."))
  else if (pool.agent.not_synced) write(box, make("p", {}, "They are not known yet."))
  else {
    write(
      box,
      make("p", {}, "Register one at any agent, and it is here at once:"),
      make("pre", { tabindex: 0 }, `${command} \\\n  ${location.origin}${path}`),
    )
  }
}
