// Tables that the server filters, sorts and paginates. Their state is in the URL fragment.

import { address, link } from './address.js'
import { element } from './elements.js'
import { count, counted } from './text.js'

/** @import { Content } from './content.js' */

/** Debounce delay of the filter field. */
const PAUSE_MS = 250

/**
 * @template Row
 * @typedef {object} Column
 * @property {Content} title
 * @property {string} [sort] the server's name of the sort key
 * @property {boolean} [isNumber] right-aligned, and sorted descending first
 * @property {'wide' | 'wider'} [needs] the page width needed to show the column
 * @property {(row: Row) => Content} cell
 */

/**
 * @template Row
 * @param {string} caption for screen readers
 * @param {Column<Row>[]} columns
 * @param {Row[]} rows
 * @param {(row: Row) => string} key returns the unique key of a row
 */
export function table(caption, columns, rows, key) {
  const head = columns.map((column) =>
    element('th', { scope: 'col', class: look(column), 'aria-sort': direction(column) }, title(column)),
  )
  const body = rows.map((row) => {
    const cells = columns.map((column, index) => {
      const content = column.cell(row)
      if (index === 0) return element('th', { scope: 'row', class: look(column) }, content)
      const zero = content === '0' || content === '0 B' || content === 0 ? ' zero' : ''
      return element('td', { class: (look(column) ?? '') + zero }, content)
    })
    return element('tr', { 'data-key': key(row) }, cells)
  })
  return element(
    'div',
    { class: 'table' },
    element(
      'table',
      {},
      element('caption', { class: 'unseen' }, caption),
      element('thead', {}, element('tr', {}, head)),
      element('tbody', {}, body),
    ),
  )
}

/** @param {Column<any>} column */
function look({ isNumber, needs }) {
  return [isNumber ? 'number' : '', needs ?? ''].join(' ').trim() || null
}

/** @param {Column<any>} column */
function direction({ sort }) {
  const { query } = address()
  if (sort === undefined || query.get('sort') !== sort) return null
  return query.get('descending') === 'true' ? 'descending' : 'ascending'
}

/** @param {Column<any>} column */
function title(column) {
  if (column.sort === undefined) return column.title
  const { path, query } = address()
  const now = direction(column)
  const descending = now === null ? column.isNumber === true : now === 'ascending'
  const mark = now === null ? null : element('span', { 'aria-hidden': 'true' }, now === 'ascending' ? ' ▲' : ' ▼')
  const order = { ...Object.fromEntries(query), page: null, sort: column.sort, descending }
  return element('a', { href: link(path, order) }, column.title, mark)
}

/**
 * The field that filters a list.
 *
 * @param {string} label
 */
export function filter(label) {
  const given = address().query.get('filter') ?? ''
  const field = element('input', {
    type: 'search',
    id: 'filter',
    placeholder: 'Filter',
    'aria-label': label,
    value: given,
  })
  let timer = 0
  field.addEventListener('input', () => {
    clearTimeout(timer)
    timer = setTimeout(() => {
      const { path, query } = address()
      // Replace the history entry, so that Back leaves the list instead of undoing keystrokes.
      location.replace(link(path, { ...Object.fromEntries(query), page: null, filter: field.value.trim() }))
    }, PAUSE_MS)
  })
  return element('div', { class: 'filter', 'data-own': true }, field)
}

/**
 * Renders the range of rows shown and the links to other pages.
 * @param {import('./answers.js').Page<any>} page
 * @param {string} one
 * @param {string} [many]
 */
export function pager({ total, page, pages, rows }, one, many) {
  if (pages === 1) return element('p', { class: 'pager' }, counted(total, one, many))
  const { path, query } = address()
  const to = (/** @type {number} */ number, /** @type {string} */ text) => {
    const there = number >= 1 && number <= pages
    const given = Object.fromEntries(query)
    return there
      ? element('a', { href: link(path, { ...given, page: number }) }, text)
      : element('span', { class: 'off' }, text)
  }
  const first = (page - 1) * 50 + 1
  return element(
    'nav',
    { class: 'pager', 'aria-label': 'Pages' },
    to(page - 1, '← Previous'),
    element('span', {}, `${count(first)}–${count(first + rows.length - 1)} of ${counted(total, one, many)}`),
    to(page + 1, 'Next →'),
  )
}

/**
 * The text of an empty list. It does not claim that the list is empty if the token may hide rows.
 * @param {{ is_restricted: boolean }} page
 * @param {string} things
 * @param {Content} [advice] how to create the first one
 * @returns {Content}
 */
export function noneYet(page, things, advice = null) {
  return page.is_restricted ? `No ${things} that your token may see.` : [`No ${things} yet.`, advice]
}
