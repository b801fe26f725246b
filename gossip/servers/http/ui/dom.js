// DOM helpers. All elements are created here, and data from the pool is inserted only as text.

export const $ = selector => document.querySelector(selector)

/** Splits a text so that each name is in its own element; see `bdi`. */
const isolated = text =>
  text.split(/\u2068(.*?)\u2069/s).map((part, at) => (at % 2 ? make("bdi", {}, part) : part))

const SVG = ["svg", "path", "rect", "title"]

/** Creates an element. Attributes that begin with `on` become event handlers. */
export function make(tag, attributes = {}, ...children) {
  const made = SVG.includes(tag)
    ? document.createElementNS("http://www.w3.org/2000/svg", tag)
    : document.createElement(tag)
  for (const [name, value] of Object.entries(attributes)) {
    if (name.startsWith("on")) made[name] = value
    else if (value !== false && value != null) made.setAttribute(name, value === true ? "" : value)
  }
  made.append(...nodes(children))
  return made
}

const nodes = children =>
  children
    .flat(Infinity)
    .flatMap(child => (typeof child === "string" ? isolated(child) : [child]))
    .filter(Boolean)
    .map(each => (typeof each === "string" ? new Text(each) : each))

/** Gives an element these children. It changes only what differs, so that selected text, the focus
 * and the positions of scroll bars stay. */
export function write(element, ...children) {
  const before = [...element.childNodes]
  for (const wanted of nodes(children)) {
    const node = before.shift()
    if (!node) element.append(wanted)
    else if (node.nodeName !== wanted.nodeName) node.replaceWith(wanted)
    else if (node instanceof Element) adapt(node, wanted)
    else if (node.data !== wanted.data) node.data = wanted.data
  }
  for (const node of before) node.remove()
}

function adapt(element, wanted) {
  for (const name of element.getAttributeNames()) {
    if (!wanted.hasAttribute(name)) element.removeAttribute(name)
  }
  for (const { name, value } of wanted.attributes) {
    if (element.getAttribute(name) !== value) element.setAttribute(name, value)
  }
  element.onclick = wanted.onclick
  write(element, [...wanted.childNodes])
}

/** A link to something in a view. */
export const linkTo = (view, name, ...children) =>
  make("a", { href: `#/${view}/${encodeURIComponent(name)}` }, children)

/** A list of terms, each with its description. */
export const facts = pairs =>
  pairs.map(([term, ...text]) => make("div", {}, make("dt", {}, term), make("dd", {}, text)))

/** A status icon. Its shape and the adjacent text convey the status without color. */
export const mark = status => make("i", { class: `mark ${status}`, "aria-hidden": "true" })

/** Text for screen readers only. */
export const spoken = text => make("span", { class: "sr" }, text)

/** A command with a copy button. Without HTTPS a remote browser has no clipboard API, so a click
 * selects the text instead. */
export function command(line) {
  const copy = async ({ target }) => {
    await navigator.clipboard.writeText(line)
    target.textContent = "Copied"
  }
  const button = navigator.clipboard && make("button", { onclick: copy }, "Copy")
  return make("div", { class: "command" }, make("code", {}, line), button)
}

/** The elements that the scripts fill: those that are empty as the page comes. */
const blanks = [...document.querySelectorAll("main [id], main .tip")].filter(
  each => !each.hasChildNodes(),
)
const lists = []

/** Removes all that the scripts have put into the views, visible or not. */
export function clearViews() {
  for (const each of lists) each.show([])
  for (const each of blanks) each.replaceChildren()
}

/** A keyed list with one element per item. Elements are reused, which preserves their focus and
 * open state, and are refilled when their item changes. */
export class Rows {
  constructor(parent, create, fill) {
    Object.assign(this, { parent, create, fill, shown: new Map() })
    if (parent.isConnected) lists.push(this)
  }

  /** items: pairs of a key and the JSON-serializable data to show. */
  show(items) {
    const focused = document.activeElement
    const before = this.shown
    const keys = new Set(items.map(([key]) => key))
    for (const [key, { element }] of before) if (!keys.has(key)) element.remove()
    this.shown = new Map()
    let next = this.parent.firstElementChild
    for (const [key, item] of items) {
      const row = before.get(key) ?? { element: this.create(key), text: null }
      const text = JSON.stringify(item)
      if (text !== row.text) this.fill(row.element, item, key)
      row.text = text
      this.shown.set(key, row)
      if (row.element === next) next = next.nextElementSibling
      else this.parent.insertBefore(row.element, next)
    }
    if (focused !== document.activeElement && this.parent.contains(focused)) {
      focused.focus({ preventScroll: true })
    }
  }
}
