// Problems: failed members, failing checks of nodes, and the findings of `gossip doctor`.

import { $, Rows, command, linkTo, make, mark, write } from "./dom.js"
import { pool } from "./live.js"
import { ago } from "./times.js"
import { LEVELS, bdi, count, failure, problem } from "./words.js"

/** The parts of a row for a finding. */
export const finding = ({ level, text, at, line }) => [
  mark(LEVELS[level]),
  make("bdi", {}, text),
  line && [make("p", {}, `Run this on ${bdi(at)}:`), command(line)],
]

const ROWS = {
  finding,
  unread: error => [mark("unknown"), make("bdi", {}, `Findings cannot be read now: ${error}`)],
  node: ({ name, status, problems }) => [
    mark(status),
    linkTo("members", name, bdi(name)),
    problems.map(each => make("p", {}, problem(each))),
  ],
  failed: ({ name, since, why, app }) => [
    mark("failed"),
    // Another process may have its name by now, or this agent has only heard of it.
    pool.members.get(name)?.status === "failed"
      ? linkTo("members", name, `${bdi(name)} has failed`)
      : linkTo("apps", app ?? "", `Worker ${bdi(name)} of ${bdi(app ?? "an app")} has failed`),
    ago(since),
    make("p", {}, failure(why)),
  ],
  more: many => [
    mark("failed"),
    make("a", { href: "#/members", class: "all-failed" }, `and ${count(many, "more member")}`),
  ],
}

const rows = new Rows(
  $("#findings"),
  () => make("li"),
  (row, [kind, one]) => write(row, ROWS[kind](one)),
)

export function showFindings({ findings, failed, failed_count, error, checked_at }) {
  const shown = Object.entries({
    unread: error ? [error] : [],
    finding: findings,
    failed,
    more: failed_count > failed.length ? [failed_count - failed.length] : [],
    node: [...pool.nodes.values()].filter(each => each.problems.length),
  }).flatMap(([kind, all]) => all.map((one, at) => [`${kind} ${one.name ?? at}`, [kind, one]]))
  rows.show(shown)
  write($("#checked"), checked_at && ["gossip doctor looked ", ago(checked_at)])
  $("#findings-card").hidden = !shown.length
}
