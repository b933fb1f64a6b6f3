// Query views: lag, dropped records and errors.

import { address, link } from './address.js'
import { act } from './dialog.js'
import { button, element, facts, fill, heading, slot, tag } from './elements.js'
import { lostRecords } from './holds.js'
import { lineageSection } from './lineage.js'
import { call } from './server.js'
import { identifier } from './statement.js'
import { status } from './status.js'
import { filter, noneYet, pager, table } from './table.js'
import { about, age, bytes, count, counted, moment, rate, stored } from './text.js'

/** @import { Page, Query, QueryDetail } from './answers.js' */

/** @returns {import('./main.js').View} */
export function queries() {
  return { title: 'Queries', path: () => `queries?${address().query}`, show }
}

/** @type {import('./table.js').Column<Query>[]} */
export const PROGRESS = [
  { title: 'Status', sort: 'status', cell: status },
  {
    title: 'Lag',
    sort: 'records_behind',
    isNumber: true,
    cell: (row) => about(row, count(row.records_behind)),
  },
  {
    title: 'Oldest pending',
    sort: 'oldest_ms',
    isNumber: true,
    cell: (row) => about(row, age(row.oldest_ms)),
  },
  { title: 'Dropped', sort: 'dropped', isNumber: true, needs: 'wide', cell: (row) => count(row.dropped) },
]

/** @param {string} name */
export function streamLink(name) {
  return element('a', { href: link(['streams', name]) }, stored(name))
}

/** @param {Query} query */
function output({ result, is_view: isView, is_table: isTable }) {
  if (isTable) return ['the table ', element('a', { href: link(['tables', result]) }, stored(result))]
  return isView ? ['the view ', stored(result)] : streamLink(result)
}

/**
 * @param {Element} container
 * @param {Page<Query>} page
 */
function show(container, page) {
  const given = address().query.get('filter') ?? ''
  const empty =
    given === ''
      ? noneYet(page, 'queries', [' Create one in the ', element('a', { href: link(['sql']) }, 'SQL editor'), '.'])
      : ['No query or stream name contains ', stored(given), '.']
  fill(
    container,
    element('h1', { tabindex: '-1' }, 'Queries'),
    filter('Filter queries by name or stream'),
    page.total === 0
      ? element('p', { class: 'note' }, empty)
      : table(
          'Queries',
          [
            {
              title: 'Name',
              sort: 'name',
              cell: (/** @type {Query} */ { name }) => element('a', { href: link(['queries', name]) }, stored(name)),
            },
            ...PROGRESS,
            { title: 'Output', sort: 'result', needs: 'wide', cell: output },
            { title: 'Results/s', isNumber: true, needs: 'wider', cell: (row) => rate(row.results) },
            { title: 'Node', isNumber: true, needs: 'wider', cell: (row) => row.node ?? '–' },
          ],
          page.rows,
          (row) => row.name,
        ),
    pager(page, 'query', 'queries'),
  )
}

/**
 * @param {string} name
 * @returns {import('./main.js').View}
 */
export function query(name) {
  const path = `queries/${encodeURIComponent(name)}`
  const flow = lineageSection()
  /** @type {QueryDetail} */
  let seen
  return {
    title: `Query ${name}`,
    path: () => path,
    show: (container, answer) => detail(container, (seen = answer), flow.container),
    also: (signal) => (seen.is_view ? flow.look('view', seen.result, signal) : flow.look('query', name, signal)),
  }
}

/** @param {QueryDetail} query */
export function actions(query) {
  const { name, result, status, is_view: isView, can_read: canRead, can_change: canChange } = query
  const kind = query.is_table ? 'table' : 'query'
  const statement = `SELECT * FROM ${identifier(result)}${isView ? '' : ' EMIT CHANGES'};`
  const [label, verb, done] = ['PAUSED', 'TERMINATED', 'ABORTED'].includes(status)
    ? [`Resume ${kind}`, 'resume', 'Resumed']
    : [`Pause ${kind}`, 'pause', 'Paused']
  const change = async () => {
    await call('POST', `queries/${encodeURIComponent(name)}/${verb}`)
    return [`${done} the ${kind} `, stored(name), '.']
  }
  return [
    canRead ? element('a', { class: 'button', href: link(['sql'], { statement }) }, 'Query') : null,
    canChange ? button(label, () => act(change)) : null,
  ]
}

/** @param {QueryDetail['recomputes'][number]} copy */
function recomputed({ view, includes, held_bytes: size }) {
  return [view, ...includes].join(', ') + (size === null ? '' : ` (${bytes(size)})`)
}

/**
 * @param {Element} container
 * @param {QueryDetail} seen
 * @param {Element} flow
 */
function detail(container, seen, flow) {
  fill(
    container,
    heading(element('a', { href: link(['queries']) }, 'Queries'), stored(seen.name), actions(seen)),
    health(seen),
    seen.sql === ''
      ? element('p', { class: 'note' }, 'This token may read the rows of the view, but not its statement or sources.')
      : workings(seen, flow),
  )
}

/**
 * @param {QueryDetail} seen
 * @param {Element} flow
 */
function workings(seen, flow) {
  return [
    facts([
      ['Source streams', seen.sources.map((name, index) => [index > 0 ? ', ' : '', streamLink(name)])],
      ['Output', [output(seen), seen.is_view ? null : `, ${rate(seen.results)} records/s`]],
      ['Lag', lag(seen)],
      ['Read', counted(seen.read, 'record')],
      ['Written', counted(seen.written, 'result')],
      ['State size', bytes(seen.held_bytes)],
      ['Recomputed views', seen.recomputes.map(recomputed).join('; ') || 'None'],
      ...ownership(seen),
    ]),
    slot(flow),
    statementAndDrops(seen),
  ]
}

/** @param {QueryDetail} seen */
export function health(seen) {
  const trouble = seen.trouble === null ? null : [' ', stored(seen.trouble)]
  return [element('p', { class: 'lead' }, status(seen), trouble), lostRecords(seen.lost)]
}

/** @param {Query} seen */
export function lag(seen) {
  const oldest = seen.oldest_ms === null ? null : `; the oldest is ${about(seen, age(seen.oldest_ms))} old`
  return [about(seen, counted(seen.records_behind, 'record')), oldest]
}

/**
 * @param {QueryDetail} seen
 * @returns {[string, import('./content.js').Content][]}
 */
export function ownership(seen) {
  return [
    ['Size in the store', bytes(seen.stored_bytes)],
    ['Node', seen.node ?? 'none'],
    ['Owner', seen.owner === null ? 'none; it depends on no token' : ['the token ', stored(seen.owner)]],
    ['Created', moment(seen.created_ms)],
  ]
}

/** @param {QueryDetail} seen */
export function statementAndDrops(seen) {
  const { reasons } = seen
  return [
    element('h2', {}, 'Statement'),
    element('pre', { tabindex: '0' }, stored(seen.sql)),
    ...seen.warnings.map((warning) => element('p', {}, tag('warn', 'warning'), ' ', stored(warning))),
    element('h2', {}, 'Dropped records'),
    reasons.length === 0
      ? element('p', { class: 'note' }, 'No records were dropped.')
      : table(
          'Dropped records by reason',
          [
            { title: 'Reason', cell: (/** @type {QueryDetail['reasons'][0]} */ { reason }) => stored(reason) },
            { title: 'Records', isNumber: true, cell: ({ records }) => count(records) },
            {
              title: 'Last record',
              cell: ({ last }) => (last === null ? '' : element('a', { href: link(['records', last]) }, last)),
            },
            { title: 'Error', needs: 'wide', cell: ({ why }) => stored(why) },
          ],
          reasons,
          ({ reason }) => reason,
        ),
  ]
}
