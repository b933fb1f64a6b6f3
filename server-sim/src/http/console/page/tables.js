// Views of SQL tables: the list, and one table with its health, rows, columns and lineage.

import { address, link } from './address.js'
import { columns } from './columns.js'
import { element, facts, fill, heading, slot } from './elements.js'
import { lineageSection } from './lineage.js'
import { PROGRESS, actions, health, lag, ownership, statementAndDrops, streamLink } from './queries.js'
import { filter, noneYet, pager, table } from './table.js'
import { showRows } from './table_rows.js'
import { bytes, stored } from './text.js'

/** @import { Page, Query, TableDetail } from './answers.js' */

/** @returns {import('./main.js').View} */
export function tables() {
  return { title: 'Tables', path: () => `tables?${address().query}`, show }
}

/**
 * @param {Element} container
 * @param {Page<Query>} page
 */
function show(container, page) {
  const given = address().query.get('filter') ?? ''
  const empty = given === '' ? noneYet(page, 'tables') : ['No table name contains ', stored(given), '.']
  /** @type {import('./table.js').Column<Query>[]} */
  const shown = [
    {
      title: 'Name',
      sort: 'result',
      cell: ({ result }) => element('a', { href: link(['tables', result]) }, stored(result)),
    },
    ...PROGRESS,
    { title: 'Memory', sort: 'held_bytes', isNumber: true, needs: 'wide', cell: (row) => bytes(row.held_bytes) },
    { title: 'Node', isNumber: true, needs: 'wide', cell: (row) => row.node ?? '–' },
  ]
  fill(
    container,
    element('h1', { tabindex: '-1' }, 'Tables'),
    filter('Filter tables by name or stream'),
    page.total === 0 ? element('p', { class: 'note' }, empty) : table('Tables', shown, page.rows, (row) => row.name),
    pager(page, 'table'),
  )
}

/**
 * @param {string} name
 * @returns {import('./main.js').View}
 */
export function oneTable(name) {
  const [rows, flow] = [element('div', { class: 'results' }), lineageSection()]
  /** @type {TableDetail} */
  let seen
  return {
    title: `Table ${name}`,
    path: () => `tables/${encodeURIComponent(name)}`,
    show: (container, answer) => detail(container, (seen = answer), rows, flow.container),
    also(signal) {
      if (seen.query.can_read && rows.childElementCount === 0) showRows(rows, name, seen.primary_key, signal)
      return flow.look('table', name, signal)
    },
  }
}

/**
 * @param {Element} container
 * @param {TableDetail} seen
 * @param {Element} rows
 * @param {Element} flow
 */
function detail(container, seen, rows, flow) {
  const { query } = seen
  const [stream] = query.sources
  fill(
    container,
    heading(element('a', { href: link(['tables']) }, 'Tables'), stored(query.result), actions(query)),
    health(query),
    facts([
      ['Primary key', stored(seen.primary_key.join(', '))],
      [stream === query.result ? 'Own stream' : 'Follows the stream', streamLink(stream)],
      ['Lag', lag(query)],
      ['Memory', bytes(query.held_bytes)],
      ...ownership(query),
    ]),
    element('h2', {}, 'Rows'),
    query.can_read ? slot(rows) : element('p', { class: 'note' }, 'Your token may not read this table.'),
    columns(seen.columns),
    slot(flow),
    statementAndDrops(query),
  )
}
