// Timestamps and relative times, which keep updating between messages.

import { make, write } from "./dom.js"
import { now } from "./live.js"
import { span } from "./words.js"

const DATE = new Intl.DateTimeFormat("en-GB", {
  day: "numeric",
  month: "short",
  hour: "2-digit",
  minute: "2-digit",
  second: "2-digit",
})

function relative(at) {
  const seconds = Math.round(now() - at)
  if (Math.abs(seconds) < 2) return "now"
  return seconds > 0 ? `${span(seconds)} ago` : `in ${span(-seconds)}`
}

/** at: Unix seconds on the agent's clock, or null if unknown. */
export const ago = at =>
  at ? make("time", { "data-at": at, title: DATE.format(at * 1000) }, relative(at)) : make("time")

/** The date and the time of day, in the zone of this browser. */
export const date = at => make("time", {}, DATE.format(at * 1000))

/** Updates all relative times. */
export function tick() {
  for (const each of document.querySelectorAll("time[data-at]")) {
    write(each, relative(each.dataset.at))
  }
}
