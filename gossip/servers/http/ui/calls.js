// The view of calls between services: security warnings, intentions and call counts.

import { $, Rows, make, mark, write } from "./dom.js"
import { read } from "./live.js"
import { valueOf } from "./readings.js"
import { bdi, digits } from "./words.js"

const lines = id =>
  new Rows(
    $(id),
    () => make("li"),
    (row, [status, text]) => write(row, mark(status), make("span", {}, text)),
  )
const warnings = lines("#call-warnings")
const rules = lines("#call-rules")
const callers = lines("#callers")

const rule = ({ text, allowed }) => [text, [allowed ? "passing" : "critical", bdi(text)]]

function caller({ source, destination, allowed, refused }) {
  const text = `${source} to ${destination}: ${digits(allowed)} allowed, ${digits(refused)} refused`
  return [`${source} ${destination}`, [refused ? "critical" : "passing", text]]
}

export function showCalls({ filter }) {
  const known = valueOf(read("calls"), $("#calls-state"), "The rules and the calls")
  for (const card of document.querySelectorAll("#calls .card")) card.hidden = !known
  if (!known) return
  warnings.show(known.warnings.map(text => [text, ["warning", text]]))
  $("#call-warnings").parentElement.hidden = !known.warnings.length
  rules.show(known.rules.filter(each => filter(each.text)).map(rule))
  callers.show(known.callers.filter(each => filter(each.source, each.destination)).map(caller))
  $("#no-rules").hidden = known.rules.length > 0
  $("#no-callers").hidden = known.callers.length > 0
}
