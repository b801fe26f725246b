// Elements are made here, and only here. What comes from the pool is put in as text.

export const $ = selector => document.querySelector(selector)

/** A text with its names in elements of their own; see `bdi`. */
const isolated = text =>
  text.split(/\u2068(.*?)\u2069/s).map((part, at) => (at % 2 ? make("bdi", {}, part) : part))

/** An element with attributes, and listeners in those that begin with `on`. */
export function make(tag, attributes = {}, ...children) {
  const made = document.createElement(tag)
  for (const [name, value] of Object.entries(attributes)) {
    if (name.startsWith("on")) made.addEventListener(name.slice(2), value)
    else if (value !== false && value != null) made.setAttribute(name, value === true ? "" : value)
  }
  made.append(...children.flat().flatMap(nodes))
  return made
}

const nodes = child => {
  const parts = typeof child === "string" ? isolated(child) : [child]
  return parts.filter(each => each != null && each !== "")
}

/** Replaces the text of an element, if it has another one. */
export function write(element, text) {
  if (element.written !== text) element.replaceChildren(...nodes(text))
  element.written = text
}

/** The sign of a status. Its form tells as much as its colour; a text beside it tells it, too. */
export const mark = status => make("i", { class: `mark ${status}`, "aria-hidden": "true" })

/** Text for screen readers only. */
export const spoken = text => make("span", { class: "sr" }, text)

/** A command with a button that copies it. Without HTTPS other machines have no clipboard: there a
 * click selects it. */
export function command(line) {
  const copy = async ({ target }) => {
    await navigator.clipboard.writeText(line)
    target.textContent = "Copied"
  }
  const button = navigator.clipboard && make("button", { onclick: copy }, "Copy")
  return make("div", { class: "command" }, make("code", {}, line), button)
}

/** One element for each item, in their order. An element stays as long as its item, with the focus
 * and what is open in it, and is filled again when the item has changed. */
export class Rows {
  constructor(parent, create, fill) {
    Object.assign(this, { parent, create, fill, shown: new Map() })
  }

  /** items: pairs of a key and what is to be shown, as JSON would have it. */
  show(items) {
    const focused = document.activeElement
    const before = this.shown
    this.shown = new Map()
    let next = this.parent.firstElementChild
    for (const [key, item] of items) {
      const row = before.get(key) ?? { element: this.create(key), text: null }
      const text = JSON.stringify(item)
      if (text !== row.text) this.fill(row.element, item, key)
      row.text = text
      before.delete(key)
      this.shown.set(key, row)
      if (row.element === next) next = next.nextElementSibling
      else this.parent.insertBefore(row.element, next)
    }
    for (const { element } of before.values()) element.remove()
    if (focused !== document.activeElement && this.parent.contains(focused)) {
      focused.focus({ preventScroll: true })
    }
  }
}
