// The rows of a table in key order, page by page, and their number. They are read on request and are not polled.

import { button, element, fill } from './elements.js'
import { resultTable } from './results.js'
import { reason } from './server.js'
import { identifier, run } from './statement.js'
import { count, counted, moment, stored } from './text.js'

/** @import { Row } from './statement.js' */

const PAGE_ROWS = 20

/**
 * @param {Element} container
 * @param {string} name
 * @param {string[]} key the columns of the primary key
 * @param {AbortSignal} left aborts when the user leaves the page
 */
export function showRows(container, name, key, left) {
  let loading = new AbortController()

  /** @param {number} offset */
  async function load(offset) {
    loading.abort()
    loading = new AbortController()
    const signal = AbortSignal.any([loading.signal, left])
    const refresh = button('Refresh', () => load(offset))
    const order = key.map(identifier).join(', ')
    try {
      const [page, all] = await Promise.all([
        read(`SELECT * FROM ${identifier(name)} ORDER BY ${order} LIMIT ${PAGE_ROWS} OFFSET ${offset}`, signal),
        read(`SELECT COUNT(*) AS n FROM ${identifier(name)}`, signal),
      ])
      if (page.rows.length === 0 && offset > 0) return void load(0)
      const [total, end] = [Number(all.rows[0]?.get('n') ?? 0), offset + page.rows.length]
      const [previous, next] = [
        button('Previous', () => load(offset - PAGE_ROWS)),
        button('Next', () => load(offset + PAGE_ROWS)),
      ]
      previous.disabled = offset === 0
      next.disabled = end >= total
      const range = total > PAGE_ROWS ? `${count(offset + 1)}–${count(end)} of ` : ''
      fill(
        container,
        element(
          'div',
          { class: 'paging' },
          element('span', { role: 'status' }, range, counted(total, 'row'), ' at ', moment(Date.now())),
          element('div', { class: 'actions' }, previous, next, refresh),
        ),
        page.warnings.map((text) => element('p', { class: 'warning' }, stored(text))),
        resultTable(
          'Rows',
          page.rows.map((row, index) => ({ number: offset + index + 1, row })),
        ),
      )
    } catch (error) {
      if (!signal.aborted) fill(container, element('p', { class: 'failure' }, stored(reason(error))), refresh)
    }
  }

  fill(container, element('p', { class: 'note' }, 'Reading the rows …'))
  load(0)
}

/**
 * @param {string} statement
 * @param {AbortSignal} signal
 */
async function read(statement, signal) {
  /** @type {{ rows: Row[], warnings: string[] }} */
  const result = { rows: [], warnings: [] }
  // The default of the server can be the first dialect, which has no tables.
  await run(`${statement} WITH (DIALECT = 2)`, signal, {
    row: (row) => result.rows.push(row) > 0,
    warnings: (messages) => (result.warnings = messages),
  })
  return result
}
