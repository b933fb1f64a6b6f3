// The overview: findings, traffic and nodes.

import { link } from './address.js'
import { TRAFFIC, charts } from './charts.js'
import { command, element, fill, slot, tag } from './elements.js'
import { findings } from './findings.js'
import { store } from './store.js'
import { table } from './table.js'
import { bytes, count, duration, moment, percent, rate, stored } from './text.js'

/** @import { Node, Overview, Traffic } from './answers.js' */

/** @type {import('./charts.js').Chart[]} */
const PROCESSES = [
  { title: 'CPU', format: percent, lines: ({ nodes }) => nodes.map((node) => [`Node ${node.id}`, node.cpu_percent]) },
  {
    title: 'Memory',
    format: bytes,
    lines: ({ nodes }) => nodes.map((node) => [`Node ${node.id}`, node.resident_bytes]),
  },
]

/** @param {Node} node */
export function condition({ state, phase, missing, is_read_only: isReadOnly }) {
  if (state === 'down') return { word: 'down', mark: 'bad' }
  if (state === 'left') return { word: 'stopped', mark: 'off' }
  if (phase === 'no_lease') return { word: 'disconnected from the store', mark: 'bad' }
  if (isReadOnly) return { word: 'read-only', mark: 'bad' }
  if (state === 'suspect') return { word: 'suspected', mark: 'warn' }
  if (phase !== 'running') return { word: phase, mark: 'warn' }
  return missing === null ? { word: 'serving', mark: 'good' } : { word: 'serving, no statistics', mark: 'warn' }
}

/** @returns {import('./main.js').View} */
export function overview() {
  const [found, history, storage] = [findings(), charts('charts', [...TRAFFIC, ...PROCESSES]), store()]
  return {
    title: 'Overview',
    path: () => 'overview',
    show: (container, seen) => show(container, seen, found.container, history.container, storage.container),
    also: (signal) => Promise.all([found.look(signal), history.look(signal), storage.look(signal)]),
  }
}

/**
 * @param {Element} container
 * @param {Overview} seen
 * @param {Element} found
 * @param {Element} history
 * @param {Element} storage
 */
function show(container, seen, found, history, storage) {
  const { traffic } = seen
  const isEmpty = seen.streams === 0 && !seen.is_restricted
  fill(
    container,
    element('h1', { tabindex: '-1' }, 'Overview'),
    seen.is_founded ? null : uninitialised(),
    slot(found),
    isEmpty && seen.is_founded ? begin(seen.address) : null,
    element(
      'section',
      { class: 'tiles', 'aria-label': 'Traffic' },
      tile('Written', rate(traffic.records_in), 'records/s', `${bytes(traffic.bytes_in)}/s`),
      tile('Read', rate(traffic.records_out), 'records/s', `${bytes(traffic.bytes_out)}/s`),
      thing('Streams', seen.streams, ['streams']),
      thing('Subscriptions', seen.subscriptions, ['subscriptions']),
      thing('Connectors', seen.connectors, ['connectors']),
      thing('Queries', seen.queries, ['queries']),
    ),
    slot(history),
    element('h2', {}, 'Nodes'),
    summary(seen),
    nodes(seen),
    element('h2', {}, 'Store'),
    slot(storage),
  )
}

/**
 * @param {string} name
 * @param {string} figure
 * @param {string} unit
 * @param {string} more
 */
function tile(name, figure, unit, more) {
  return element(
    'div',
    { class: 'tile' },
    element('h2', {}, name),
    element('p', { class: 'figure' }, figure, element('span', {}, ` ${unit}`)),
    element('p', { class: 'more' }, more),
  )
}

/**
 * @param {string} name
 * @param {number | null} number
 * @param {string[]} path
 */
function thing(name, number, path) {
  return element(
    'a',
    { class: 'tile', href: link(path) },
    element('h2', {}, name),
    element('p', { class: 'figure' }, number === null ? '?' : count(number)),
  )
}

/** @param {Overview} seen */
function summary(seen) {
  const marks = seen.nodes.map((node) => condition(node).mark).filter((mark) => mark !== 'off')
  if (marks.every((mark) => mark === 'good')) {
    return element(
      'p',
      { class: 'note' },
      marks.length === 1 ? 'The node is healthy.' : `All ${marks.length} nodes are healthy.`,
    )
  }
  return seen.nodes.map(({ id, missing }) =>
    missing === null ? null : element('p', { class: 'note' }, `The totals exclude node ${id}: `, stored(missing)),
  )
}

/** @param {Overview} seen */
function nodes(seen) {
  const rateOf = (/** @type {Traffic | null} */ traffic, /** @type {'records_in' | 'records_out'} */ name) =>
    traffic === null ? '–' : rate(traffic[name])
  return table(
    'Cluster nodes',
    [
      {
        title: 'Node',
        cell: (/** @type {Node} */ node) => [
          `${node.id}`,
          node.id === seen.node ? ' (this node)' : null,
          element('small', {}, stored(node.address)),
        ],
      },
      {
        title: 'State',
        cell: (node) => {
          const { word, mark } = condition(node)
          return tag(mark, word)
        },
      },
      {
        title: 'Since',
        needs: 'wide',
        cell: (node) => {
          if (node.since_ms !== null) return [moment(node.since_ms), ` (${duration(seen.now_ms - node.since_ms)})`]
          return node.up_ms === null ? '–' : `up ${duration(node.up_ms)}`
        },
      },
      { title: 'Written/s', isNumber: true, cell: (node) => rateOf(node.traffic, 'records_in') },
      { title: 'Read/s', isNumber: true, needs: 'wide', cell: (node) => rateOf(node.traffic, 'records_out') },
      { title: 'Subscriptions', isNumber: true, needs: 'wider', cell: (node) => node.subscriptions ?? '–' },
      { title: 'Connectors', isNumber: true, needs: 'wider', cell: (node) => node.connectors ?? '–' },
      { title: 'Queries', isNumber: true, needs: 'wider', cell: (node) => node.queries ?? '–' },
      {
        title: 'CPU',
        isNumber: true,
        needs: 'wide',
        cell: ({ cpu_percent: cpu }) => (cpu === null ? '–' : percent(cpu)),
      },
      {
        title: 'Memory',
        isNumber: true,
        needs: 'wide',
        cell: (node) => (node.resident_bytes === null ? '–' : bytes(node.resident_bytes)),
      },
      { title: 'Version', needs: 'wider', cell: (node) => stored(node.version) },
    ],
    seen.nodes,
    (node) => String(node.id),
  )
}

function uninitialised() {
  return element(
    'section',
    { class: 'begin' },
    element('h2', {}, 'This cluster is not initialised'),
    element('p', {}, 'Run this command once, against any node:'),
    command('hstream init'),
  )
}

/** @param {string} address */
function begin(address) {
  const [, host = '127.0.0.1', port = '6570'] = /^(.*):(\d+)$/.exec(address) ?? []
  const there = host === '127.0.0.1' && port === '6570' ? '' : ` --host ${host.replace(/^\[|\]$/g, '')} --port ${port}`
  return element(
    'section',
    { class: 'begin' },
    element('h2', {}, 'No streams yet'),
    element('p', {}, 'Create a stream and append a record:'),
    command(`hstream${there} stream create hello`),
    command(`echo 'Hello, world' | hstream${there} append hello`),
  )
}
