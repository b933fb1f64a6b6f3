// Turns the nested results of `SHOW`, `DESCRIBE` and `CREATE` into rows, like those of the SQL shell.

import { duration } from './text.js'

/** @import { Row } from './statement.js' */

/** @typedef {[title: string, field: string, format?: (value: any) => unknown]} Column */
/** @typedef {{ type?: string | null, notNull?: boolean, expression?: string }} ColumnDescription */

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
  const { settings = {}, fields = [], columns: results = [], declaredColumns = [], ...others } = value
  const { primaryKey = [], indexes = [], defaultColumns = [], isTable, ...properties } = { ...others, ...settings }
  if (isTable) properties.kind = 'table'
  /** @type {Map<string, ColumnDescription>} */
  const described = new Map()
  for (const column of [...declaredColumns, ...(isTable ? [] : results)]) {
    described.set(column.name, { ...described.get(column.name), ...column })
  }
  return [
    ...[...described].map(([name, column]) => [`column ${name}`, definition(column, defaultColumns.includes(name))]),
    ...(primaryKey.length > 0 ? [['primary key', primaryKey.join(', ')]] : []),
    ...indexes.map((/** @type {any} */ { name, columns }) => [`index ${name}`, columns.join(', ')]),
    ...fields.map((/** @type {any} */ { name, types }) => [`field ${name}`, types.join(', ')]),
    ...Object.entries(properties).map(([name, shown]) => [name, readable(name, shown)]),
  ].map(([name, shown]) => new Map(Object.entries({ Property: JSON.stringify(name), Value: JSON.stringify(shown) })))
}

/**
 * Describes a column as in a declaration, such as `BIGINT NOT NULL`, followed by the expression that computes it.
 * @param {ColumnDescription} column
 * @param {boolean} hasDefault
 */
function definition({ type, notNull, expression }, hasDefault) {
  const declared = [type, notNull && 'NOT NULL', hasDefault && '(has a default)'].filter(Boolean).join(' ')
  return [declared, expression].filter(Boolean).join(' = ')
}

/**
 * Formats a property as the lists do, and joins names or messages.
 * @param {string} name
 * @param {any} value
 */
function readable(name, value) {
  const format = [...LISTS.values()].flat().find(([, field]) => field === name)?.[2]
  if (format !== undefined && typeof value !== 'object') return format(value)
  return Array.isArray(value) && value.every((item) => typeof item === 'string') ? value.join(', ') : value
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
