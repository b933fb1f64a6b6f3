// Renders the rows of a statement.

import { element } from './elements.js'
import { table } from './table.js'
import { count, stored } from './text.js'

/** @typedef {{ number: number, row: import('./statement.js').Row }} NumberedRow */

const MAX_COLUMNS = 100
/** Maximum characters shown of a value. */
const MAX_VALUE_CHARS = 2000

/**
 * @param {string} caption
 * @param {NumberedRow[]} rows
 * @param {boolean} [isReversed]
 */
export function resultTable(caption, rows, isReversed = false) {
  if (rows.length === 0) return null
  const names = [...new Set(rows.flatMap(({ row }) => [...row.keys()]))]
  const columns = names.slice(0, MAX_COLUMNS).map((name) => ({
    title: stored(name),
    isNumber: rows.every(({ row }) => /^(-?\d|null$)/.test(row.get(name) ?? 'null')),
    cell: (/** @type {NumberedRow} */ { row }) => value(row.get(name)),
  }))
  const omitted = element('p', { class: 'warning' }, `Only the first ${MAX_COLUMNS} columns are shown.`)
  return [
    names.length > MAX_COLUMNS ? omitted : null,
    table(
      caption,
      [{ title: '#', cell: ({ number }) => count(number) }, ...columns],
      isReversed ? [...rows].reverse() : rows,
      ({ number }) => String(number),
    ),
  ]
}

/** @param {string | undefined} json */
function value(json) {
  if (json === undefined || json === 'null') return element('span', { class: 'null' }, 'NULL')
  const text = json.startsWith('"') ? JSON.parse(json) : json
  const isCut = text.length > MAX_VALUE_CHARS
  return [stored(text.slice(0, MAX_VALUE_CHARS)), isCut ? element('span', { class: 'null' }, ' (truncated)') : null]
}
