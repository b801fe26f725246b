// The key/value view: the list of keys, and the value of one.

import { $, Rows, make, write } from "./dom.js"
import { read } from "./live.js"
import { valueOf } from "./readings.js"
import { bdi, count, digits } from "./words.js"

const SHOWN_MAX = 1000

const list = new Rows(
  $("#key-list"),
  () => make("li"),
  (row, { open }, key) => {
    const link = { href: `#/kv/${encodeURIComponent(key)}`, "aria-current": open && "true" }
    write(row, make("a", link, make("code", {}, bdi(key))))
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
      make("p", {}, "There are no keys yet. Write one at any agent, and all have it:"),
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
  write($("#key-name"), bdi(key))
  write($("#key-size"), bytes && count(bytes.length, "byte"))
  // As a node of its own, because `write` would look for the marks of `bdi` in a string.
  write($("#value"), bytes ? new Text(readable(bytes)) : base64 === null && "There is no such key.")
  $("#value").hidden = base64 === undefined
}

/** A value as text or, if it is binary, its first bytes in hexadecimal. */
function readable(value) {
  try {
    return new TextDecoder("utf-8", { fatal: true }).decode(value) || "(empty)"
  } catch {
    const start = [...value.slice(0, 1024)].map(each => each.toString(16).padStart(2, "0"))
    const more = value.length > 1024 ? ` … ${digits(value.length - 1024)} more` : ""
    return start.join(" ") + more
  }
}
