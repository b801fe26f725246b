// Says why a report is missing or old, in the same way in each view.

import { write } from "./dom.js"
import { now } from "./live.js"
import { bdi, span } from "./words.js"

const OLD = 10 // seconds after a read has ended; one that waits for a blocked worker is slow

/** Puts the state of a reading into `notice`, which is hidden while the value is recent. Returns
 * the value, if there is one. what: the subject of the sentence. */
export function valueOf(reading, notice, what) {
  const age = now() - reading.at
  let text = ""
  if (reading.error) text = `${what} cannot be read now: ${bdi(reading.error)}`
  else if (!("value" in reading)) text = "Reading …"
  else if (age > OLD + reading.took) text = `This was read ${span(Math.round(age))} ago.`
  write(notice, text)
  notice.hidden = !text
  notice.classList.toggle("failure", Boolean(reading.error))
  return reading.value
}
