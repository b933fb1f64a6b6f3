// Charts of the last hour, drawn by uPlot. `index.html` loads it as the global `uPlot`.

import { element } from './elements.js'
import { ask } from './server.js'
import { bytes, compact, rate } from './text.js'

/** @import { Charts } from './answers.js' */

/**
 * @typedef {object} Chart
 * @property {string} title
 * @property {(value: number) => string} format
 * @property {(value: number) => string} [formatAxis] a shorter format
 * @property {(history: Charts) => [label: string, values: (number | null)[]][]} lines
 */

/** Poll interval. The server takes a sample every 10 s. */
const POLL_MS = 5000
/** Minimum width of the time axis. */
const MIN_SPAN_S = 120
const HEIGHT = 150
/** Number of line colours in `charts.css`. */
const COLOURS = 6

const dark = matchMedia('(prefers-color-scheme: dark)')
const minute = new Intl.DateTimeFormat('en-GB', { timeStyle: 'short' })
const second = new Intl.DateTimeFormat('en-GB', { timeStyle: 'medium' })

/** @type {Chart[]} */
export const TRAFFIC = [
  {
    title: 'Records per second',
    format: rate,
    formatAxis: compact,
    lines: ({ series }) => [
      ['Written', series.records_in],
      ['Read', series.records_out],
    ],
  },
  {
    title: 'Bytes per second',
    format: bytes,
    lines: ({ series }) => [
      ['Written', series.bytes_in],
      ['Read', series.bytes_out],
    ],
  },
]

/**
 * A group of charts with the data of one endpoint.
 * @param {string} path
 * @param {Chart[]} wanted
 */
export function charts(path, wanted) {
  const figures = wanted.map(figure)
  const container = element(
    'div',
    { class: 'charts' },
    figures.map(({ shown }) => shown),
  )
  let polled = -Infinity
  return {
    container,
    /** @param {AbortSignal} signal */
    async look(signal) {
      if (performance.now() - polled < POLL_MS) return
      /** @type {Charts} */
      const history = await ask(path, signal)
      polled = performance.now()
      if (!signal.aborted) for (const { draw } of figures) draw(history, signal)
    },
  }
}

/** @param {Chart} chart */
function figure(chart) {
  const area = element('div', { class: 'plot' })
  const shown = element('figure', { 'aria-label': chart.title }, element('figcaption', {}, chart.title), area)
  /** @type {{ plot: uPlot, labels: string, remove: () => void } | undefined} */
  let drawn
  /**
   * @param {Charts} history
   * @param {AbortSignal} signal
   */
  function draw(history, signal) {
    const lines = chart.lines(history)
    const labels = lines.map(([label]) => label)
    if (drawn?.labels !== labels.join()) {
      drawn?.remove()
      drawn = undefined
    }
    if (history.times_ms.length === 0 || lines.length === 0) {
      const text = history.times_ms.length === 0 ? 'Waiting for the first sample.' : 'No node reports this.'
      if (drawn === undefined) area.replaceChildren(element('p', { class: 'note' }, text))
      return
    }
    drawn ??= { labels: labels.join(), ...mount(area, options(chart, labels, area), signal) }
    drawn.plot.setData(columns(history, lines))
  }
  return { shown, draw }
}

/**
 * Returns the data as uPlot takes it. A missed sample interrupts the lines.
 * @param {Charts} history
 * @param {ReturnType<Chart['lines']>} lines
 * @returns {uPlot.AlignedData}
 */
function columns({ times_ms: times, interval_ms: interval }, lines) {
  const followsGap = (/** @type {number} */ index) => index > 0 && times[index] - times[index - 1] > 2.5 * interval
  return [
    times.flatMap((ms, index) => (followsGap(index) ? [ms - interval, ms] : [ms])).map((ms) => ms / 1000),
    ...lines.map(([, values]) => values.flatMap((value, index) => (followsGap(index) ? [null, value] : [value]))),
  ]
}

/**
 * Creates a plot that follows the width of its area and the colour scheme until the view is left.
 * @param {HTMLElement} area
 * @param {uPlot.Options} given
 * @param {AbortSignal} signal
 */
function mount(area, given, signal) {
  area.replaceChildren()
  const plot = new uPlot(given, [[], ...given.series.slice(1).map(() => [])], area)
  const sizes = new ResizeObserver(() => plot.setSize({ width: area.clientWidth, height: HEIGHT }))
  const recolour = () => plot.redraw(false, true)
  const remove = () => {
    signal.removeEventListener('abort', remove)
    dark.removeEventListener('change', recolour)
    sizes.disconnect()
    plot.destroy()
  }
  sizes.observe(area)
  dark.addEventListener('change', recolour)
  signal.addEventListener('abort', remove)
  return { plot, remove }
}

/**
 * @param {Chart} chart
 * @param {string[]} labels
 * @param {HTMLElement} area
 * @returns {uPlot.Options}
 */
function options({ format, formatAxis = format }, labels, area) {
  // A canvas cannot use CSS variables, so an element resolves them.
  const colour = (/** @type {string} */ variable) => () => {
    area.style.outlineColor = `var(${variable})`
    return getComputedStyle(area).outlineColor
  }
  const axis = { stroke: colour('--quiet'), font: '11px system-ui, sans-serif', ticks: { show: false }, gap: 4 }
  const lineColour = (/** @type {number} */ index) => `--line-${index % COLOURS}`
  /** Without the cursor, the legend shows the newest values. */
  const legend = (/** @type {(value: number) => string} */ text) =>
    /** @type {uPlot.Series.Value} */ (
      (plot, hovered, series, index) => {
        const value = index === null ? plot.data[series]?.at(-1) : hovered
        return value === null || value === undefined ? '–' : text(value)
      }
    )
  return {
    width: area.clientWidth,
    height: HEIGHT,
    padding: [8, 16, 0, 0],
    cursor: { y: false, drag: { x: false, y: false }, points: { size: 7 }, sync: { key: 'charts' } },
    legend: { markers: { width: 0, fill: (_, series) => `var(${lineColour(series - 1)})` } },
    scales: {
      x: {
        range: (plot, _, newest) => [Math.min(plot.data[0][0], plot.data[0].length ? newest - MIN_SPAN_S : 0), newest],
      },
      y: { range: (_, __, highest) => [0, Math.max(highest * 1.1, 4)] },
    },
    axes: [
      {
        ...axis,
        size: 24,
        space: 56,
        incrs: [60, 120, 300, 600, 900, 1800, 3600, 21_600, 86_400],
        grid: { show: false },
        values: (_, times) => times.map((time) => minute.format(time * 1000)),
      },
      {
        ...axis,
        size: 54,
        space: 28,
        grid: { stroke: colour('--border'), width: 1 },
        values: (_, values) => values.map((value) => formatAxis(value)),
      },
    ],
    series: [
      { label: 'Time', value: legend((time) => second.format(time * 1000)) },
      ...labels.map((label, index) => ({
        label,
        stroke: colour(lineColour(index)),
        width: 1.5,
        // A single sample makes no line.
        points: {
          show: (/** @type {uPlot} */ plot) => plot.data[0].length < 3,
          size: 5,
          fill: colour(lineColour(index)),
        },
        value: legend(format),
      })),
    ],
  }
}
