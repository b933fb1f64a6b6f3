// Turns the nested results of `SHOW`, `DESCRIBE` and `CREATE` into rows, like those of the SQL shell.

import { duration } from './text.js'

/** @import { Row } from './statement.js' */

/** @typedef {[title: string, field: string, format?: (value: any) => unknown]} Column */

const state = (/** @type {string} */ status) => status.replace(/^TASK_/, '')
const time = (/** @type {string} */ seconds) => new Date(Number(seconds) * 1000).toISOString()
const retention = (/** @type {number} */ seconds) => (seconds === 0 ? 'unlimited' : duration(seconds * 1000))
const dropped = (/** @type {{ rows: number }[]} */ reasons) => reasons.reduce((sum, { rows }) => sum + rows, 0)

/** @type {Map<string, Column[]>} */
const LISTS = new Map(
  Object.entries({
    streams: [
      ['Stream', 'streamName'],
      ['Replicas', 'replicationFactor'],
      ['Retention', 'backlogDuration', retention],
      ['Shards', 'shardCount'],
      ['Created', 'creationTime'],
    ],
    queries: [
      ['Query', 'id'],
      ['State', 'status', state],
      ['Read', 'rowsRead'],
      ['Written', 'rowsWritten'],
      ['Dropped', 'rowsDropped', dropped],
      ['Behind', 'rowsBehind'],
      ['Created', 'createdTime', time],
      ['Problem', 'trouble'],
      ['Statement', 'queryText'],
    ],
    views: [
      ['View', 'viewId'],
      ['State', 'status', state],
      ['Created', 'createdTime', time],
      ['Query', 'queryName'],
      ['Statement', 'sql'],
    ],
    connectors: [
      ['Name', 'name'],
      ['Type', 'type'],
      ['System', 'target'],
      ['State', 'status'],
    ],
    functions: [
      ['Function', 'signature'],
      ['Category', 'category'],
      ['Description', 'description'],
    ],
  }),
)

/**
 * Returns the rows to show for a row in the result of a statement that is not a `SELECT`.
 * @param {Row} row
 * @returns {Row[]}
 */
export function unnested(row) {
  if (row.size !== 1) return [row]
  const [[label, json]] = row
  const [value, columns] = [JSON.parse(json), LISTS.get(label)]
  if (columns !== undefined && Array.isArray(value)) return value.map((thing) => listed(thing, columns))
  if (typeof value !== 'object' || value === null || Array.isArray(value)) return [row]
  const { settings = {}, fields = [], columns: expressions = [], ...others } = value
  return [
    ...Object.entries({ ...others, ...settings }),
    ...fields.map((/** @type {any} */ { name, types }) => [`field ${name}`, types.join(', ')]),
    ...expressions.map((/** @type {any} */ { name, expression }) => [`column ${name}`, expression]),
  ].map(([name, shown]) => new Map(Object.entries({ Property: JSON.stringify(name), Value: JSON.stringify(shown) })))
}

/**
 * @param {{ [field: string]: unknown }} thing
 * @param {Column[]} columns
 * @returns {Row}
 */
function listed(thing, columns) {
  const cell = (/** @type {Column} */ [, field, format = (value) => value]) =>
    JSON.stringify(thing[field] === undefined || thing[field] === null ? '' : format(thing[field]))
  return new Map(columns.map((column) => [column[0], cell(column)]))
}
