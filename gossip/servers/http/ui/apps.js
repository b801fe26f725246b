// The view of apps: their findings, functions and workers, and what else they declare.

import { bar, covered, line, stack } from "./charts.js"
import { finding } from "./doctor.js"
import { $, facts, linkTo, make, mark, write } from "./dom.js"
import { read } from "./live.js"
import { valueOf } from "./readings.js"
import { DECLARED, named, table } from "./tables.js"
import { LEVELS, bdi, count, digits, duration, list, percent, rounded, span } from "./words.js"

const HISTORY = 600 // seconds that the charts cover at most
const WORKERS = 12 // that are listed until the user asks for all
const FINDINGS = 5 // likewise
const COLORS = 8 // in the style sheet
const COUNTED = "counted since the workers started"
const BANDS = 16 // of single workers; beyond it, the chart has two groups

/** The icon of each status of a worker. All others are faults. */
const STATUSES = {
  serving: "alive",
  alive: "alive",
  client: "new",
  starting: "new",
  stopping: "leaving",
  overloaded: "warning",
}

const histories = new Map() // the samples of each app, since the page was opened
const expanded = new Set()

export function clearApps() {
  histories.clear()
  expanded.clear()
}

/** A new process may have the name of an old one. */
const id = worker => `${worker.name}, PID ${worker.pid ?? "unknown"}`

function remember({ at, apps }) {
  for (const { name, workers, functions } of apps) {
    const samples = (histories.get(name) ?? []).filter(each => each.at > at - HISTORY)
    // A worker that sends no report keeps its entries until it has failed.
    const held = row =>
      row.entries ?? (row.status === "failed" ? 0 : (samples.at(-1)?.entries.get(id(row)) ?? 0))
    if (samples.at(-1)?.at !== at) {
      samples.push({
        at,
        entries: new Map(workers.map(each => [id(each), held(each)])),
        functions: new Map(functions.map(each => [each.name, each.recent])),
      })
    }
    histories.set(name, samples)
  }
}

/** open: the name of the only app to show; empty for all. */
export function showApps(view) {
  const { filter, open } = view
  const report = valueOf(read("apps"), $("#apps-state"), "The apps")
  if (!report) return write($("#app-views"))
  remember(report)
  const names = app => ["workers", ...Object.keys(DECLARED)].flatMap(it => app[it])
  const shown = report.apps
    .filter(app => !open || app.name === open)
    .filter(app => filter(app.name ?? "") || names(app).some(row => matches(row, filter)))
  let lack = "No app has this text in its name, workers or declarations."
  if (!report.apps.some(app => !open || app.name === open)) {
    lack = `No member of this pool runs ${open ? `an app called ${bdi(open)}` : "an app"}.`
    if (!report.has_met_apps) lack += " If one is running, give this agent its label and key."
    if (report.apps.some(app => app.name === null)) lack = "The workers do not say their app."
  }
  write(
    $("#app-views"),
    open && report.apps.length > 1 && make("p", { class: "back" }, linkTo("apps", "", "All apps")),
    shown.length ? shown.map(each => app(each, view)) : make("p", { class: "notice" }, lack),
  )
}

const matches = (row, filter) =>
  filter(...[row.name, row.host, row.pid, row.status].map(each => `${each ?? ""}`))

const card = (title, remark, ...content) =>
  make("section", { class: "card" }, make("h2", {}, title, make("small", {}, remark)), content)

function app(one, { filter, redraw }) {
  const samples = histories.get(one.name)
  const wanted = rows => (filter(one.name ?? "") ? rows : rows.filter(it => matches(it, filter)))

  /** Returns the first rows, and a button for the others. */
  function cut(what, rows, most) {
    const key = `${what} ${one.name}`
    if (rows.length <= most) return [rows]
    const onclick = () => {
      if (!expanded.delete(key)) expanded.add(key)
      redraw()
    }
    const text = expanded.has(key) ? "Show fewer" : `Show all ${count(rows.length, what)}`
    const button = make("button", { class: "more", onclick }, text)
    return [expanded.has(key) ? rows : rows.slice(0, most), button]
  }

  const [findings, more] = cut("finding", one.findings, FINDINGS)
  const rows = findings.map(each => make("li", {}, finding(each)))
  const declared = Object.entries(DECLARED).map(([field, [title, columns, remark = COUNTED]]) => {
    const rows = wanted(one[field])
    return rows.length > 0 && card(title, remark, table(columns, rows))
  })
  // A card that is absent keeps its place, so that the others keep their selected text.
  const parts = [
    rows.length > 0 && card("Findings", "", make("ul", { class: "findings" }, rows), more),
    functions(wanted(one.functions), samples),
    workers(one, wanted(one.workers), samples, cut),
    ...declared,
  ].map(each => each || make("section", { hidden: true }))
  return make("article", { class: "app" }, lead(one), parts)
}

const sum = (rows, of) => rows.reduce((total, each) => total + (of(each) ?? 0), 0)

function lead({ name, level, workers, live_workers, functions }) {
  const running = workers.filter(each => each.status !== "failed")
  const silent = running.filter(each => each.release === null).map(each => each.name)
  const machines = new Set(running.map(each => each.address.replace(/:\d+$/, ""))).size
  const rate = field =>
    functions.some(each => each.recent) ? rounded(sum(functions, it => it.recent?.[field])) : "–"
  const title = name === null ? "Workers that do not say their app" : bdi(name)
  return make(
    "div",
    { class: "lead" },
    make(
      "div",
      {},
      make("h1", {}, mark(LEVELS[level] ?? "passing"), title),
      make(
        "p",
        {},
        live_workers
          ? `${count(live_workers, "worker")} on ${count(machines, "machine")}.`
          : "No worker runs.",
        silent.length > 0 && ` The numbers leave out ${list(silent)}, without a report.`,
      ),
    ),
    make(
      "dl",
      { class: "facts" },
      facts([
        ["Calls a second", rate("calls")],
        ["Errors a second", rate("errors")],
        ["Errors in all", functions.length ? digits(sum(functions, it => it.failures)) : "–"],
        ["Entries", silent.length < running.length ? digits(sum(workers, it => it.entries)) : "–"],
      ]),
    ),
  )
}

function functions(rows, samples) {
  const trend = (field, format, kind) => row => {
    const valueOf = sample => sample.functions.get(row.name)?.[field]
    const last = valueOf(samples.at(-1))
    const text = make("b", {}, last == null ? "–" : format(last))
    return make("div", { class: "trend" }, line(samples, valueOf, format, kind), text)
  }
  const p99 = ({ recent }) => {
    if (recent?.mean == null) return null
    return recent.p99 ? `< ${duration(recent.p99)}` : `> ${duration(recent.highest_bound)}`
  }
  const columns = {
    Function: named,
    "Calls a second": trend("calls", rounded),
    "Errors a second": trend("errors", rounded, "bad"),
    "Mean latency": trend("mean", duration),
    p99,
    Entries: "entries",
    Running: "running",
    Waiting: "waiting",
  }
  const remark = `charts of the last ${span(covered(samples))}`
  return rows.length > 0 && card("Functions", remark, table(columns, rows))
}

/** The bands of the chart of entries. With many workers, they show how far a deploy has come. */
function bands(samples) {
  const names = [...new Set(samples.flatMap(each => [...each.entries.keys()]))]
  const band = (name, members, at) => ({
    name,
    members,
    color: `color-${at % COLORS}`,
    of: sample => sum(members, each => sample.entries.get(each)),
  })
  if (names.length <= BANDS) return names.map((name, at) => band(name, [name], at))
  const isOld = name => samples[0].entries.has(name)
  return [
    band("workers that ran at the chart's start", names.filter(isOld), 0),
    band("workers that started since", names.filter(name => !isOld(name)), 1),
  ]
}

function workers(one, rows, samples, cut) {
  const total = sum(one.workers, each => each.entries)
  const most = Math.max(...one.workers.map(each => each.entries ?? 0))
  const shares = bands(samples)
  const colors = new Map(shares.flatMap(each => each.members.map(name => [name, each.color])))
  const [shown, more] = cut("worker", rows, WORKERS)
  const chip = ({ level, code, text }) => make("code", { class: LEVELS[level], title: text }, code)
  const share = row =>
    total > 0 &&
    row.entries != null &&
    make(
      "div",
      { class: "trend" },
      bar(row.entries / most, colors.get(id(row))),
      make("b", {}, percent(row.entries / total)),
    )
  const columns = {
    Worker: row => linkTo("members", row.name, bdi(row.name)),
    Status: row => [mark(STATUSES[row.status] ?? "critical"), row.status, row.chips.map(chip)],
    Machine: row => bdi(row.host ?? row.address),
    PID: row => row.pid && `${row.pid}`,
    Release: row => row.release && bdi(row.release),
    "Loop lag": row => row.loop_lag_seconds != null && duration(row.loop_lag_seconds),
    "Share of the entries": share,
    Entries: "entries",
  }
  const title = `Share of the entries over the last ${span(covered(samples))}`
  const hasEntries = shares.some(each => each.of(samples.at(-1)))
  const isGrouped = shares.length < colors.size
  const key = isGrouped && shares.map(each => make("li", {}, bar(1, each.color), each.name))
  const chart = make(
    "figure",
    { hidden: !hasEntries },
    stack(samples, shares, title),
    make("ul", { class: "key" }, key),
  )
  const remark = hasEntries ? title.toLowerCase() : ""
  return rows.length > 0 && card("Workers", remark, chart, table(columns, shown), more)
}
