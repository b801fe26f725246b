// The tables of what an app declares. A further feature is one more entry in `DECLARED`.

import { linkTo, make, mark } from "./dom.js"
import { ago } from "./times.js"
import { bdi, count, digits, duration, list, percent } from "./words.js"

const LATE = 1 // seconds from which a timer is marked

/** columns: for each heading, the field of a number, or a function that returns the cell. */
export function table(columns, rows) {
  const cells = row =>
    Object.entries(columns).map(([heading, of], at) => {
      const isNumber = typeof of === "string"
      const cell = isNumber ? row[of] != null && digits(row[of]) : of(row)
      const kind = `${isNumber ? "number" : ""} ${cell ? "" : "none"}`
      const attributes = { class: kind.trim(), "data-heading": heading }
      return make(at ? "td" : "th", attributes, cell || "–")
    })
  const headings = Object.entries(columns).map(([heading, of]) =>
    make("th", { class: typeof of === "string" && "number" }, heading),
  )
  return make(
    "table",
    {},
    make("thead", {}, make("tr", {}, headings)),
    make("tbody", {}, rows.map(row => make("tr", {}, cells(row)))),
  )
}

export const named = row => bdi(row.name)

const worker = name => name && linkTo("members", name, bdi(name))

const rate = ({ limit, per }) => `${digits(limit)} per ${digits(per)} s`

function result({ running_since: since, last_result: last }) {
  if (since) return ["running, began ", ago(since)]
  return last && [mark(last === "ok" ? "passing" : "warning"), bdi(last)]
}

/** By the field of an app's summary: the title, the columns, and a remark if the numbers are no
 * totals. */
export const DECLARED = {
  functions: [
    "Totals",
    {
      Function: named,
      Calls: "calls",
      Errors: "errors",
      Runs: "runs",
      Exceptions: "exceptions",
      Refused: "refused",
    },
  ],
  timers: [
    "Timers",
    {
      Timer: named,
      "Waiting entries": "due_entries",
      "Failing entries": "due_failing",
      "Late by": ({ due_late_seconds: late }) =>
        late > 0 && [late >= LATE && mark("warning"), duration(late)],
    },
    "now",
  ],
  jobs: [
    "Jobs",
    {
      Job: named,
      Schedule: row => row.schedule && bdi(row.schedule),
      Owner: row => worker(row.owner),
      "Last run": row => row.last_run && ago(row.last_run),
      Result: result,
      "Next run": row => row.next_run && ago(row.next_run),
      Runs: "runs",
      Exceptions: "exceptions",
      Skips: "skips",
    },
  ],
  tasks: [
    "Tasks",
    {
      Task: named,
      Running: "running",
      Waiting: "waiting",
      Stopping: "stopping",
      Failing: "failing",
      Returned: "returned",
      Starts: "starts",
      Exceptions: "exceptions",
    },
  ],
  limits: [
    "Limits",
    {
      Limit: named,
      "Rate for each key": row => row.rates.map(rate).join(" or "),
      Allowed: "allowed",
      Refused: "refused",
      Unsure: "unsure",
    },
  ],
  caches: [
    "Caches",
    {
      Cache: named,
      "Hit rate": row => row.hit_rate !== null && percent(row.hit_rate),
      Entries: "entries",
      Hits: "hits",
      Misses: "misses",
      Evictions: "evictions",
      "Load errors": "load_errors",
    },
  ],
  presence: ["Presence", { Name: named, Entries: "entries", Topics: "topics" }, "now"],
  stores: [
    "Store",
    {
      Location: row => bdi(row.location),
      State: row => [mark(row.fails ? "critical" : "passing"), row.fails ? "fails" : "works"],
      At: ({ workers, fails }) => (fails ? list(workers) : count(workers.length, "worker")),
      Reads: "reads",
      Writes: "writes",
      Conflicts: "conflicts",
      Errors: "errors",
      Waiting: "waiting",
    },
  ],
}
