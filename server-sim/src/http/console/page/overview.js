// The overview: alerts, traffic and nodes.

import { link } from './address.js'
import { TRAFFIC, charts } from './charts.js'
import { command, element, fill, slot, tag } from './elements.js'
import { store } from './store.js'
import { table } from './table.js'
import { about, bytes, count, counted, duration, moment, percent, rate, stored } from './text.js'

/** @import { Alert, Alerts, Node, Overview, Traffic } from './answers.js' */
/** @import { Content } from './content.js' */

/** Free log space, in bytes, at which an alert is raised. */
const LITTLE = 1e9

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
  const [history, storage] = [charts('charts', [...TRAFFIC, ...PROCESSES]), store()]
  return {
    title: 'Overview',
    path: () => 'overview',
    show: (container, seen) => show(container, seen, history.container, storage.container),
    also: (signal) => Promise.all([history.look(signal), storage.look(signal)]),
  }
}

/**
 * @param {Element} container
 * @param {Overview} seen
 * @param {Element} history
 * @param {Element} storage
 */
function show(container, seen, history, storage) {
  const { traffic } = seen
  const isEmpty = seen.streams === 0 && !seen.is_restricted
  fill(
    container,
    element('h1', { tabindex: '-1' }, 'Overview'),
    seen.is_founded ? null : uninitialised(),
    attention(seen),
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
function attention(seen) {
  /** @type {HTMLElement[]} */
  const found = []
  const add = (/** @type {string} */ key, /** @type {string} */ mark, /** @type {Content[]} */ ...text) =>
    found.push(element('li', { 'data-key': key, class: mark }, text))
  for (const node of seen.nodes) {
    const { word, mark } = condition(node)
    if (mark === 'good' || mark === 'off') continue
    const named = element('strong', {}, `Node ${node.id}`)
    const since = node.since_ms === null ? null : [' since ', moment(node.since_ms)]
    if (node.missing === null) add(`node ${node.id}`, mark, named, ` is ${word}`, since)
    else
      add(
        `node ${node.id}`,
        mark,
        named,
        ' reports no statistics and is excluded from the totals: ',
        stored(node.missing),
      )
  }
  for (const { id, free_bytes: free } of seen.nodes) {
    if (free === null || free > LITTLE) continue
    add(`room ${id}`, 'warn', element('strong', {}, `Node ${id}`), ` has only ${bytes(free)} of free space for records`)
  }
  for (const { is_reachable: isReachable, text } of seen.missing_copies) {
    add(`copies ${text}`, isReachable ? 'warn' : 'bad', stored(text))
  }
  const more = (
    /** @type {Alerts} */ { total, first },
    /** @type {string} */ name,
    /** @type {string} */ sort,
    descending = true,
  ) => {
    if (total <= first.length) return
    const all = link([name], { sort, descending })
    add(`more ${name}`, 'warn', element('a', { href: all }, `${count(total - first.length)} more`))
  }
  const connector = (/** @type {string} */ name) => element('a', { href: link(['connectors', name]) }, stored(name))
  const { failed_connectors: failed, troubled_connectors: troubled } = seen
  for (const { name, why } of failed.first) {
    add(`connector ${name}`, 'bad', 'Connector ', connector(name), ' ', stored(why))
  }
  for (const { name, why } of troubled.first) {
    add(`connector ${name}`, 'warn', 'Connector ', connector(name), ': ', stored(why))
  }
  more({ total: failed.total + troubled.total, first: [...failed.first, ...troubled.first] }, 'connectors', 'failures')
  const query = (/** @type {string} */ name) => element('a', { href: link(['queries', name]) }, stored(name))
  const waiting = (/** @type {Alert} */ alert) => `${about(alert, counted(alert.records, 'record'))} pending`
  for (const { name, why } of seen.failed_queries.first) {
    add(`aborted ${name}`, 'bad', 'Query ', query(name), ' has stopped: ', stored(why))
  }
  more(seen.failed_queries, 'queries', 'status', false)
  for (const alert of seen.slow_queries.first) {
    const { name, why, since_ms: since } = alert
    const reason = why === '' ? null : [': ', stored(why)]
    add(
      `slow ${name}`,
      'warn',
      'Query ',
      query(name),
      ` is lagging; ${waiting(alert)} since `,
      moment(since ?? 0),
      reason,
    )
  }
  more(seen.slow_queries, 'queries', 'oldest_ms')
  for (const alert of seen.waiting_subscriptions.first) {
    const { name, since_ms: since } = alert
    const named = element('a', { href: link(['subscriptions', name]) }, stored(name))
    add(
      `subscription ${name}`,
      'warn',
      'Subscription ',
      named,
      ` has no consumer; ${waiting(alert)} since `,
      moment(since ?? 0),
    )
  }
  more(seen.waiting_subscriptions, 'subscriptions', 'oldest_ms')
  const serving = seen.nodes.filter((node) => condition(node).mark === 'good').length
  if (found.length === 0) {
    const all = serving === 1 ? 'The node is healthy' : `All ${serving} nodes are healthy`
    return element('p', { class: 'calm' }, tag('good', `${all}. There are no alerts.`))
  }
  return element(
    'section',
    { class: 'attention', 'aria-labelledby': 'attention' },
    element('h2', { id: 'attention' }, 'Alerts'),
    element('ul', {}, found),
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
