// The map: a member's distance from the center is its round-trip time, on a logarithmic scale.
// Members without a measurement are hollow, at the edge. A zone is a sector.

import { $, make, write } from "./dom.js"
import { groups } from "./groups.js"
import { pool } from "./live.js"
import { TROUBLED, bdi, count, present } from "./words.js"

const NAMED = 3 // more labels of failing members would overlap

const box = $("#map"),
  canvas = box.querySelector("canvas"),
  tip = box.querySelector(".tip")
const pen = canvas.getContext("2d")
let spots = []
let distances = new Map()
let drawn = ""

/** Hashes a name to a number from 0 to 1. */
function spread(name, salt) {
  let hash = salt
  for (let at = 0; at < name.length; at++) hash = Math.imul(hash ^ name.charCodeAt(at), 0x01000193)
  hash = Math.imul(hash ^ (hash >>> 15), 0x2c1b3c6d)
  return ((hash ^ (hash >>> 13)) >>> 0) / 2 ** 32
}

const sample = box.appendChild(make("i", { hidden: true }))

/** Resolves a style sheet color for the canvas. */
function colour(name) {
  sample.style.color = `var(${name})`
  return getComputedStyle(sample).color
}

/** Rounds down to 1, 2 or 5 times a power of ten. */
function round(value) {
  const power = 10 ** Math.floor(Math.log10(value))
  return [5, 2, 1].find(each => each * power <= value * 1.001) * power
}

/** measured: the round-trip times in milliseconds, by member. */
export function showMap(measured) {
  distances = measured
  const state = JSON.stringify([[...pool.members], [...measured]])
  if (state !== drawn) drawMap()
  drawn = state
}

export function clearMap() {
  spots = []
  zones = []
  distances = new Map()
  drawn = ""
  canvas.width = 0
  canvas.removeAttribute("aria-label")
}

export function drawMap() {
  const { width, height } = box.getBoundingClientRect()
  if (!width || !pool.agent) return
  canvas.width = width * devicePixelRatio
  canvas.height = height * devicePixelRatio
  pen.scale(devicePixelRatio, devicePixelRatio)
  pen.textAlign = "center"
  pen.textBaseline = "middle"
  pen.lineJoin = "round"

  const [x, y] = [width / 2, height / 2]
  const edge = Math.min(x, y) - 16
  const times = [...distances.values()].sort((a, b) => a - b)
  const far = Math.max(times[Math.floor(times.length * 0.98)] ?? 1, 0.05) * 1.15
  const radius = ms => edge * Math.min(1, Math.log1p((ms * 12) / far) / Math.log1p(12))
  place(x, y, radius)

  const rings = times.length ? [far, far / 2.5, far / 7].map(round) : []
  pen.strokeStyle = colour("--line")
  for (const ms of rings) circle(x, y, radius(ms), "stroke")
  const unmeasured = spots.filter(each => each.ms === undefined)
  drawAlive(spots.filter(each => each.ms !== undefined), "fill")
  drawAlive(unmeasured, "stroke")
  $("#unmeasured").hidden = !unmeasured.some(each => each.status === "alive")
  for (const ms of rings) {
    const away = radius(ms)
    label(`${+ms.toPrecision(1)} ms`, x + away * 0.79, y + away * 0.61, "--soft", 400)
  }
  for (const { text, turn } of zones) {
    label(text, x + (edge + 14) * Math.cos(turn), y + (edge + 8) * Math.sin(turn), "--ink")
  }
  const ill = spots.filter(each => each.status === "failed" || TROUBLED.includes(each.status))
  ill.forEach(drawIll)
  for (const { name, status, x, y } of ill.length <= NAMED ? ill : []) {
    label(name, x, y - 16, inkOf(status))
  }
  pen.fillStyle = colour("--ink")
  circle(x, y, 5, "fill")
  label(pool.agent.name, x, y + 16, "--ink")
  const told = `${count(spots.length, "other member")} around ${pool.agent.name}`
  canvas.setAttribute(
    "aria-label",
    `${told}, ${ill.length} of them failed or in trouble. The tiles beside it list all.`,
  )
}

function circle(x, y, radius, how) {
  pen.beginPath()
  pen.arc(x, y, radius, 0, 7)
  pen[how]()
}

/** Draws a label with a halo in the background color, inside the map's bounds. */
function label(text, x, y, ink, weight = 600) {
  const short = text.length > 24 ? `${text.slice(0, 23)}…` : text
  pen.font = `${weight} 12px system-ui, sans-serif`
  const half = pen.measureText(short).width / 2 + 6
  const at = Math.max(half, Math.min(canvas.clientWidth - half, x))
  pen.lineWidth = 4
  pen.strokeStyle = colour("--panel")
  pen.strokeText(short, at, y)
  pen.fillStyle = colour(ink)
  pen.fillText(short, at, y)
}

/** Draws them in one batch, which is faster. how: `fill`, or `stroke` for hollow spots. */
function drawAlive(some, how) {
  const many = spots.length > 200
  const size = many ? 2.3 : 4
  pen.fillStyle = pen.strokeStyle = colour("--ok")
  pen.globalAlpha = many ? 0.55 : 0.85
  pen.beginPath()
  for (const spot of some) {
    if (spot.status !== "alive") continue
    pen.moveTo(spot.x + size, spot.y)
    pen.arc(spot.x, spot.y, size, 0, 7)
  }
  pen[how]()
  pen.globalAlpha = 1
}

const DIAMOND = [
  [0, -7],
  [7, 0],
  [0, 7],
  [-7, 0],
]
const TRIANGLE = [
  [0, -7],
  [7, 6],
  [-7, 6],
]

const inkOf = status => (status === "failed" ? "--bad" : "--warn")

function drawIll({ status, x, y }) {
  pen.fillStyle = colour(inkOf(status))
  pen.strokeStyle = colour("--panel")
  pen.lineWidth = 2
  pen.beginPath()
  for (const [right, down] of status === "failed" ? DIAMOND : TRIANGLE)
    pen.lineTo(x + right, y + down)
  pen.closePath()
  pen.stroke()
  pen.fill()
}

let zones = []

/** Puts each member into the sector of its zone. */
function place(x, y, radius) {
  spots = []
  zones = []
  const members = new Map(present(pool.members))
  const found = groups(members)
  const all = members.size
  let turn = -Math.PI / 2
  for (const [text, names] of found) {
    const sector = (2 * Math.PI * names.length) / all
    const gap = found.length > 1 ? 0.08 : 0
    if (found.length > 1 && text) zones.push({ text, turn: turn + sector / 2 })
    for (const name of names) {
      const { status } = pool.members.get(name)
      if (name === pool.agent.name) continue
      const angle = turn + sector * (gap + (1 - 2 * gap) * spread(name, 7))
      const ms = distances.get(name)
      const far = ms === undefined ? radius(Infinity) : Math.max(radius(ms), 14)
      spots.push({ name, status, ms, x: x + far * Math.cos(angle), y: y + far * Math.sin(angle) })
    }
    turn += sector
  }
}

function nearest(event) {
  let found = null,
    best = 16
  for (const spot of spots) {
    const away = Math.hypot(spot.x - event.offsetX, spot.y - event.offsetY)
    if (away < best) [found, best] = [spot, away]
  }
  return found
}

canvas.addEventListener("pointermove", event => {
  const spot = nearest(event)
  tip.hidden = !spot
  canvas.classList.toggle("over", Boolean(spot))
  if (!spot) return
  write(tip, bdi(spot.name) + (spot.ms === undefined ? "" : ` · ${spot.ms.toFixed(1)} ms`))
  const right = Math.min(spot.x + 10, canvas.clientWidth - tip.offsetWidth - 6)
  const down = Math.min(spot.y + 10, canvas.clientHeight - 32)
  tip.style.translate = `${Math.max(6, right)}px ${down}px`
})
canvas.addEventListener("pointerleave", () => {
  tip.hidden = true
})
canvas.addEventListener("click", event => {
  const spot = nearest(event)
  if (spot) location.hash = `#/members/${encodeURIComponent(spot.name)}`
})

new ResizeObserver(drawMap).observe(box)
matchMedia("(prefers-color-scheme: dark)").addEventListener("change", drawMap)
