// Draws the flow from sources through streams, tables and views to sinks: as a view, and on the page of a resource.

import { address, link } from './address.js'
import { element, fill } from './elements.js'
import { layout } from './layout.js'
import { ask, reason } from './server.js'
import { mark, status } from './status.js'
import { filter, noneYet } from './table.js'
import { age, compact, count, rate, stored } from './text.js'

/** @import { Lineage, Resource, ResourceKind } from './answers.js' */

/** The sizes of a box, and of the spaces around it, in pixels. */
const [WIDTH, HEIGHT, GAP, LAYER_GAP, MARGIN] = [156, 72, 14, 38, 14]
/** On such a screen the flow runs downwards. */
const NARROW = matchMedia('(max-width: 640px)')
/** A lag of this age is marked. */
const LATE_MS = 60_000
/** Poll interval on the page of a resource. */
const POLL_MS = 5000
const PAGES = {
  source: 'connectors',
  stream: 'streams',
  table: 'tables',
  view: 'queries',
  query: 'queries',
  sink: 'connectors',
}

/** @returns {import('./main.js').View} */
export function lineage() {
  return { title: 'Lineage', path: () => `lineage?${address().query}`, show }
}

/**
 * @param {Element} container
 * @param {Lineage} answer
 */
function show(container, answer) {
  const given = address().query.get('filter') ?? ''
  const empty =
    given === '' ? noneYet(answer, 'tables, queries or connectors') : ['No name contains ', stored(given), '.']
  const matches = answer.resources.filter(
    ({ name }) => given !== '' && name.toLowerCase().includes(given.toLowerCase()),
  )
  fill(
    container,
    element('h1', { tabindex: '-1' }, 'Lineage'),
    filter('Show the lineage of the resources with this name'),
    answer.total === 0 ? element('p', { class: 'note' }, empty) : drawing(answer, matches),
  )
}

/** The section on the page of a resource. It is empty if nothing is connected to the resource. */
export function lineageSection() {
  const container = element('section', {})
  let due = 0
  return {
    container,
    /**
     * @param {ResourceKind} kind
     * @param {string} name
     * @param {AbortSignal} signal
     */
    async look(kind, name, signal) {
      if (Date.now() < due) return
      const isFirst = due === 0
      due = Date.now() + POLL_MS
      const content = await ask(`lineage?${new URLSearchParams({ kind, name })}`, signal).then(
        (/** @type {Lineage} */ answer) => (answer.total > 1 ? drawing(answer, answer.resources.slice(0, 1)) : null),
        (error) => element('p', { class: 'note' }, stored(reason(error))),
      )
      fill(container, content && [element('h2', {}, 'Lineage'), content])
      const [frame, own] = [container.querySelector('.lineage'), container.querySelector('.selected')]
      if (isFirst && frame && own) frame.scrollLeft = own.getBoundingClientRect().left - (innerWidth - WIDTH) / 2
    },
  }
}

/**
 * @param {string} name
 * @param {{ [attribute: string]: string | number }} attributes
 * @param {...Element} content
 */
function shape(name, attributes, ...content) {
  const made = document.createElementNS('http://www.w3.org/2000/svg', name)
  for (const [attribute, value] of Object.entries(attributes)) made.setAttribute(attribute, String(value))
  made.append(...content)
  return made
}

/**
 * @param {Lineage} answer
 * @param {Resource[]} selected
 */
function drawing({ resources, total, is_restricted: isRestricted }, selected) {
  /** @type {(along: number, across: number) => number[]} converts to x and y, and back */
  const turn = (along, across) => (NARROW.matches ? [across, along] : [along, across])
  const [length, breadth] = turn(WIDTH, HEIGHT)
  const { nodes, edges, layers, extent } = layout(
    resources.map(({ inputs }) => inputs),
    breadth,
    GAP,
  )
  const start = (/** @type {number} */ layer) => layer * (length + LAYER_GAP)
  /** @type {(along: number, across: number) => number[]} */
  const at = (along, across) => turn(Math.round(along) + MARGIN, Math.round(across) + MARGIN)
  const lines = edges.map(({ to, points }) => {
    const steps = points.slice(1).map(({ layer, center }, index) => {
      const [from, end] = [points[index].center, start(points[index].layer) + length]
      const curve = [
        at(end + LAYER_GAP / 2, from),
        at(start(layer) - LAYER_GAP * 0.6, center),
        at(start(layer) - 6, center),
      ]
      return `${index === 0 ? 'M' : 'L'}${at(end, from)}C${curve.join(' ')}`
    })
    const [tip, { center }] = [start(nodes[to].layer) - 1, nodes[to]]
    const arrow = [at(tip - 6, center - 4), at(tip, center), at(tip - 6, center + 4)]
    const isStopped = resources[to].status !== null && resources[to].status !== 'RUNNING'
    const line = shape('path', { d: steps.join(''), class: isStopped ? 'stopped' : '' })
    return shape('g', {}, line, shape('polygon', { points: arrow.join(' ') }))
  })
  // The keyboard follows the flow.
  const order = [...nodes.entries()].sort(([, one], [, other]) => one.layer - other.layer || one.center - other.center)
  const boxes = order.map(([index, { layer, center }]) => {
    const [resource, [x, y]] = [resources[index], at(start(layer), center - breadth / 2)]
    const frame = { x, y, width: WIDTH, height: HEIGHT, 'data-key': `${resource.kind} ${resource.name}` }
    return shape('foreignObject', frame, box(resource, resources, selected.includes(resource)))
  })
  const [width, height] = at(start(layers) - LAYER_GAP + MARGIN, extent + MARGIN)
  const notes = [
    total > resources.length ? `${count(resources.length)} of ${count(total)} resources are shown.` : null,
    isRestricted ? 'Only the resources that your token may see are shown.' : null,
  ]
  return [
    element(
      'div',
      { class: 'lineage', role: 'group', 'aria-label': 'Lineage' },
      shape('svg', { width, height, role: 'none' }, shape('g', { 'aria-hidden': 'true' }, ...lines), ...boxes),
    ),
    resources.filter(({ trouble }) => trouble !== null).map(problem),
    notes.map((note) => note && element('p', { class: 'note' }, note)),
  ]
}

/** @param {Resource} resource */
function pageOf({ kind, name, query }) {
  return link([PAGES[kind], kind === 'view' ? (query ?? name) : name])
}

/**
 * @param {Resource} resource
 * @param {Resource[]} all
 * @param {boolean} isSelected
 */
function box(resource, all, isSelected) {
  const { kind, name, inputs } = resource
  const health = resource.status === null ? null : mark(resource)
  const read = inputs.map((index) => `${all[index].kind} ${all[index].name}`).join(', ')
  const others = element('span', { title: 'It has inputs that are not shown' }, '… ')
  return element(
    'a',
    {
      href: pageOf(resource),
      class: isSelected ? 'selected' : null,
      'data-kind': kind,
      'data-health': health,
      title: name,
    },
    element(
      'small',
      {},
      element('span', {}, resource.has_other_inputs ? others : null, kind),
      health && status(resource),
    ),
    element('strong', {}, stored(name)),
    figure(resource),
    read === '' ? null : element('span', { class: 'unseen' }, `Fed by ${read}`),
  )
}

/** @param {Resource} resource */
function figure({ kind, records_in: written, records_behind: behind, oldest_ms: oldest, is_estimate: isEstimate }) {
  if (kind === 'source') return null
  if (kind === 'stream') return element('small', {}, `${rate(written)} records/s`)
  if (behind === 0) return element('small', {}, isEstimate ? 'lag unknown' : 'no lag')
  const isLate = oldest !== null && Date.now() - oldest >= LATE_MS
  const text = `${isEstimate ? '~' : ''}${compact(behind)} behind, ${age(oldest)}`
  return element('small', { class: isLate ? 'late' : null }, text)
}

/** @param {Resource} resource */
function problem(resource) {
  return element(
    'p',
    { class: mark(resource) === 'bad' ? 'failure' : 'warning' },
    element('a', { href: pageOf(resource) }, stored(resource.name)),
    ': ',
    stored(resource.trouble ?? ''),
  )
}
