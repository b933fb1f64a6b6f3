// Query views: lag, dropped records and errors.

import { address, link } from './address.js'
import { element, facts, fill } from './elements.js'
import { tag } from './overview.js'
import { filter, pager, table } from './table.js'
import { age, bytes, count, counted, moment, rate, stored } from './text.js'

/** @import { Page, Query, QueryDetail } from './answers.js' */

/** @returns {import('./main.js').View} */
export function queries() {
  return { title: 'Queries', path: () => `queries?${address().query}`, show }
}

/** @param {Query} query */
function status({ status, trouble }) {
  const marks = /** @type {{ [status: string]: string }} */ ({ RUNNING: 'good', ABORTED: 'bad', RESUMING: 'warn' })
  const mark = marks[status] ?? 'off'
  return tag(mark === 'good' && trouble !== null ? 'warn' : mark, status.toLowerCase())
}

/** @param {string} name */
function streamLink(name) {
  return element('a', { href: link(['streams', name]) }, stored(name))
}

/**
 * @param {Element} container
 * @param {Page<Query>} page
 */
function show(container, page) {
  const given = address().query.get('filter') ?? ''
  const empty =
    given === ''
      ? ['No queries yet. Create one with ', element('code', {}, 'CREATE STREAM … AS SELECT …;')]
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
            { title: 'Status', sort: 'status', cell: status },
            { title: 'Lag', sort: 'records_behind', isNumber: true, cell: (row) => count(row.records_behind) },
            { title: 'Oldest pending', sort: 'oldest_ms', isNumber: true, cell: (row) => age(row.oldest_ms) },
            { title: 'Dropped', sort: 'dropped', isNumber: true, needs: 'wide', cell: (row) => count(row.dropped) },
            { title: 'Output', sort: 'result', needs: 'wide', cell: (row) => streamLink(row.result) },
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
  return { title: `Query ${name}`, path: () => path, show: detail }
}

/**
 * @param {Element} container
 * @param {QueryDetail} seen
 */
function detail(container, seen) {
  const { oldest_ms: oldest, reasons } = seen
  fill(
    container,
    element('p', { class: 'way' }, element('a', { href: link(['queries']) }, 'Queries')),
    element('h1', { tabindex: '-1' }, stored(seen.name)),
    element('p', { class: 'lead' }, status(seen), seen.trouble === null ? null : [' ', stored(seen.trouble)]),
    facts([
      ['Sources', seen.sources.map((name, index) => [index > 0 ? ', ' : '', streamLink(name)])],
      ['Output', [streamLink(seen.result), `, ${rate(seen.results)} records/s`]],
      ['Lag', [counted(seen.records_behind, 'record'), oldest === null ? null : `; the oldest is ${age(oldest)} old`]],
      ['Read', counted(seen.read, 'record')],
      ['Written', counted(seen.written, 'result')],
      ['State size', bytes(seen.held_bytes)],
      ['Node', seen.node ?? 'none'],
      ['Created', moment(seen.created_ms)],
    ]),
    element('h2', {}, 'Statement'),
    element('pre', { tabindex: '0' }, stored(seen.sql)),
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
  )
}
