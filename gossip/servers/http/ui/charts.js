// Small charts over time, in SVG. A sample is an object whose `at` is its time in seconds.

import { make } from "./dom.js"

const WIDTH = 300
const HEIGHT = 100
const SHORTEST = 30 // seconds on the axis of time
const GAP = 20 // seconds without a sample, across which nothing is drawn

/** The seconds that a chart of these samples covers. */
export const covered = samples => Math.max(SHORTEST, samples.at(-1).at - samples[0].at)

/** Returns the runs of [x, values] between the gaps. A sample without values is a gap, too. */
function runs(samples, valuesOf) {
  const found = [[]]
  const [end, seconds] = [samples.at(-1).at, covered(samples)]
  for (const [at, sample] of samples.entries()) {
    const values = valuesOf(sample)
    if (values == null || sample.at > samples[at - 1]?.at + GAP) found.push([])
    if (values != null) found.at(-1).push([WIDTH * (1 - (end - sample.at) / seconds), values])
  }
  return found.filter(run => run.length)
}

/** share: of the chart's height. */
const point = (x, share) => `${x.toFixed(1)},${(HEIGHT * (1 - share)).toFixed(1)}`

const chart = (kind, label, ...shapes) =>
  make(
    "svg",
    { class: kind, viewBox: `0 0 ${WIDTH} ${HEIGHT}`, preserveAspectRatio: "none", role: "img" },
    make("title", {}, label),
    shapes,
  )

/** A line from zero to its highest value. format: writes a value with its unit. */
export function line(samples, valueOf, format, kind = "") {
  const found = runs(samples, valueOf)
  const top = Math.max(0, ...found.flat().map(([, value]) => value))
  const lines = found.map(run => run.map(([x, value]) => point(x, top && value / top)).join(" "))
  const areas = found.map(
    (run, at) => `M${point(run[0][0], 0)} ${lines[at]} ${point(run.at(-1)[0], 0)}z`,
  )
  return chart(
    `spark ${top ? kind : "flat"}`,
    `The highest value is ${format(top)}`,
    make("path", { class: "area", d: areas.join("") }),
    make("path", { class: "line", d: lines.map(each => `M${each}h0`).join("") }),
  )
}

/** Shares that add up to the whole height. bands: each with a `color`, a `name`, and `of`, which
 * returns its amount in a sample. */
export function stack(samples, bands, label) {
  const found = runs(samples, sample => {
    const sums = [0]
    for (const band of bands) sums.push(sums.at(-1) + band.of(sample))
    return sums.at(-1) ? sums.map(each => 1 - each / sums.at(-1)) : null
  })
  const edge = (run, at) => run.map(([x, edges]) => point(x, edges[at]))
  const shapes = bands.map(({ color, name }, at) => {
    const d = found.map(run => `M${[...edge(run, at), ...edge(run, at + 1).reverse()].join(" ")}z`)
    return make("path", { class: color, d: d.join("") }, make("title", {}, name))
  })
  return chart("stack", label, shapes)
}

/** A bar whose length is a share from 0 to 1. */
export const bar = (share, color) =>
  make(
    "svg",
    { class: "share", "aria-hidden": "true" },
    make("rect", { class: color, width: `${(100 * share).toFixed(1)}%`, height: "100%" }),
  )
