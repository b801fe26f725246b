// The key/value view: the list of keys, and the value of one.

import { $, Rows, make, write } from "./dom.js"
import { read } from "./live.js"
import { valueOf } from "./readings.js"
import { bdi, count, digits, visible } from "./words.js"

const SHOWN_MAX = 1000

/** Keys that differ only in blanks must not look alike. */
const shown = key => bdi(visible(key).replace(/^ | $| (?= )|(?<= ) |[^\S ]/g, spelled))
const spelled = blank => (blank === " " ? "␣" : `\\u{${blank.codePointAt().toString(16)}}`)

const list = new Rows(
  $("#key-list"),
  () => make("li"),
  (row, { open }, key) => {
    const link = { href: `#/kv/${encodeURIComponent(key)}`, "aria-current": open && "true" }
    write(row, make("a", link, make("code", {}, shown(key))))
  },
)

/** open: the key whose value is shown. */
export function showKV({ filter, open }) {
  const keys = valueOf(read("keys"), $("#keys-state"), "The keys")
  const found = keys?.filter(key => filter(key)) ?? []
  const remark = keys ? remarkOn(keys.length, found.length) : []
  write($("#no-kv"), remark)
  $("#no-kv").hidden = !remark.length
  $("#keys-card").hidden = !found.length
  list.show(found.slice(0, SHOWN_MAX).map(key => [key, { open: key === open }]))
  $("#value-card").hidden = !open
  if (open) showValue(open)
}

function remarkOn(all, found) {
  if (!all) {
    const command = `curl -X PUT -d 5 ${location.origin}/v1/kv/config/limit`
    return [
      make("p", {}, "This agent has no keys. Write one at any agent, and all have it:"),
      make("pre", { tabindex: 0 }, command),
    ]
  }
  if (!found) return ["No key has this text in its name."]
  if (found <= SHOWN_MAX) return []
  return [`These are the first ${digits(SHOWN_MAX)} of ${digits(found)}: filter them.`]
}

function showValue(key) {
  const base64 = valueOf(read("value", key), $("#value-state"), "This key")
  const bytes = typeof base64 === "string" && Uint8Array.from(atob(base64), it => it.charCodeAt())
  write($("#key-name"), shown(key))
  const text = bytes && asText(bytes)
  const form = text === null && ", not text: shown in hexadecimal"
  write($("#key-size"), bytes && [count(bytes.length, "byte"), form])
  // As a node of its own, because `write` would look for the marks of `bdi` in a string.
  const lack = base64 === null && "This agent has no such key."
  write($("#value"), bytes ? new Text(text ?? asHex(bytes)) : lack)
  $("#value").hidden = base64 === undefined
}

/** Returns null if the value is not UTF-8. */
function asText(value) {
  try {
    const decoder = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true })
    return visible(decoder.decode(value)) || "(empty)"
  } catch {
    return null
  }
}

function asHex(value) {
  const start = [...value.slice(0, 1024)].map(each => each.toString(16).padStart(2, "0"))
  const more = value.length > 1024 ? ` … ${digits(value.length - 1024)} more` : ""
  return start.join(" ") + more
}
