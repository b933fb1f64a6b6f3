// Finds the records of a stream by time, key, id or a SQL condition. The URL holds the search.

import { address, link } from './address.js'
import { button, element, fill, heading } from './elements.js'
import { field, input, timeInput } from './fields.js'
import { recordList } from './records.js'
import { ask, reason } from './server.js'
import { identifier, literal, run } from './statement.js'
import { counted, stored } from './text.js'

/** @import { Found, Record } from './answers.js' */

/** @typedef {{ from: number, until: number, key: string, where: string }} Search times are NaN if not given */

/**
 * @typedef {object} Results
 * @property {Record[]} records
 * @property {string[]} warnings
 * @property {number | null} scanned
 * @property {boolean} hasMore
 */

/** Records that a search, or a click on "More", adds at least. */
const PAGE_RECORDS = 50
/** Maximum records on the page. */
const MAX_RECORDS = 1000

/**
 * @param {string} name
 * @returns {import('./main.js').Tool}
 */
export function search(name) {
  return {
    title: `Find records in ${name}`,
    open(container, signal) {
      const { query } = address()
      const given = (/** @type {string} */ parameter) => query.get(parameter) ?? ''
      const [from, until] = [Date.parse(given('from')), Date.parse(given('until'))]
      const wanted = { from, until, key: given('key'), where: given('where') }
      const results = element('div', { class: 'records found' })
      const way = element('a', { href: link(['streams', name]) }, stored(name))
      fill(container, heading(way, 'Find records'), form(name, wanted), results)
      if (query.size > 0) find(results, wanted.where === '' ? byKey(name, wanted) : byCondition(name, wanted), signal)
    },
  }
}

/**
 * @param {string} name
 * @param {Search} wanted
 */
function form(name, wanted) {
  const [from, until] = [timeInput('from', wanted.from), timeInput('until', wanted.until)]
  const key = input('key', { value: wanted.key, placeholder: 'any' })
  const id = input('id', { placeholder: 'shard-batch-index' })
  const where = input('where', { value: wanted.where, class: 'code', placeholder: "price > 100 AND city = 'Oslo'" })
  const shown = element(
    'form',
    { class: 'search', role: 'search' },
    field('From', from),
    field('Until', until),
    field('Key', key),
    field('Record id', id),
    field('SQL condition', where),
    element('button', { type: 'submit', class: 'primary' }, 'Find'),
  )
  shown.addEventListener('submit', (event) => {
    event.preventDefault()
    const time = (/** @type {string} */ local, offset = 0) =>
      local === '' ? null : new Date(Date.parse(local) + offset).toISOString()
    const target =
      id.value.trim() === ''
        ? link(['streams', name, 'find'], {
            from: time(from.value) ?? 'earliest',
            // The range includes the whole last second.
            until: time(until.value, 999),
            key: key.value,
            where: where.value.trim(),
          })
        : link(['records', id.value.trim()])
    if (target === location.hash) dispatchEvent(new Event('hashchange'))
    else location.assign(target)
  })
  return shown
}

/** @typedef {(results: Results, signal: AbortSignal) => Promise<void>} Step continues a search */

/**
 * Searches by time and key. This finds records of any format.
 * @param {string} name
 * @param {Search} wanted
 * @returns {Step}
 */
function byKey(name, { from, until, key }) {
  const time = (/** @type {number} */ ms) => (Number.isNaN(ms) ? null : Math.max(ms, 0))
  /** @type {string[] | null} */
  let next = null
  return async (results, signal) => {
    const body = { from_ms: time(from), until_ms: time(until), key: key === '' ? null : key, next }
    /** @type {Found} */
    const found = await ask(`streams/${encodeURIComponent(name)}/search`, signal, body)
    next = found.next
    results.records.push(...found.records)
    results.scanned = (results.scanned ?? 0) + found.scanned
    results.hasMore = next.length > 0
    if (found.has_loss) results.warnings = ['The store has lost some records in this range.']
  }
}

/**
 * Searches with a `SELECT`, which sees only JSON objects. It selects only ids, because SQL rounds very long numbers.
 * @param {string} name
 * @param {Search} wanted
 * @returns {Step}
 */
function byCondition(name, { from, until, key, where }) {
  const time = (/** @type {number} */ ms) => `TIMESTAMP ${literal(new Date(ms).toISOString())}`
  const conditions = [
    Number.isNaN(from) ? '' : `@time >= ${time(from)}`,
    Number.isNaN(until) ? '' : `@time <= ${time(until)}`,
    key === '' ? '' : `@key = ${literal(key)}`,
    // A link can supply the condition. It comes last and the line break ends its comments, so it cannot hide the `LIMIT`.
    `(\n${where}\n)`,
  ]
  const select = `SELECT @id AS "@@id" FROM ${identifier(name)} WHERE ${conditions.filter(Boolean).join(' AND ')}`
  return async (results, signal) => {
    /** @type {string[]} */
    const found = []
    const page = `LIMIT ${PAGE_RECORDS + 1} OFFSET ${results.records.length}`
    // The server's default may be the first dialect, which cannot read stored records.
    await run(`${select} ${page} WITH (DIALECT = 2)`, signal, {
      row: (row) => found.push(JSON.parse(row.get('@@id') ?? 'null')) <= PAGE_RECORDS,
      warnings: (messages) => (results.warnings = messages),
    })
    const path = `streams/${encodeURIComponent(name)}/records-by-id`
    results.records.push(...(await ask(path, signal, found.slice(0, PAGE_RECORDS))))
    results.hasMore = found.length > PAGE_RECORDS
  }
}

/**
 * Runs a search page by page, and shows its progress.
 * @param {Element} container
 * @param {Step} step
 * @param {AbortSignal} left
 */
function find(container, step, left) {
  /** @type {Results} */
  const results = { records: [], warnings: [], scanned: null, hasMore: true }
  const show = (/** @type {AbortController | null} */ running, failure = '') => {
    const { records, scanned, hasMore } = results
    const isFull = hasMore && records.length >= MAX_RECORDS
    const state = running ? 'Searching … ' : failure === '' && !hasMore ? 'Search complete: ' : ''
    const progress = counted(records.length, 'record') + ' found' + (hasMore ? ' so far' : '')
    const among = scanned !== null && scanned > records.length ? ` among ${counted(scanned, 'record')}` : ''
    fill(
      container,
      element(
        'div',
        { class: 'progress' },
        element('p', { role: 'status' }, state, progress, among, isFull ? '. Narrow the search to see others.' : '.'),
        running ? button('Stop', () => running.abort()) : hasMore && !isFull ? button('More', more) : null,
      ),
      failure === '' ? null : element('p', { class: 'failure', role: 'alert' }, stored(failure)),
      results.warnings.map((text) => element('p', { class: 'warning' }, stored(text))),
      records.length === 0 ? null : recordList('Matching records, oldest first', records),
    )
  }
  async function more() {
    const [running, goal] = [new AbortController(), results.records.length + PAGE_RECORDS]
    const signal = AbortSignal.any([running.signal, left])
    try {
      while (results.hasMore && results.records.length < goal) {
        show(running)
        await step(results, signal)
      }
      show(null)
    } catch (error) {
      show(null, signal.aborted ? '' : reason(error))
    }
  }
  more()
}
