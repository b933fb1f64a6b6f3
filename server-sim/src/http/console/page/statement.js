// Runs SQL statements through the REST API and reads their rows as they arrive.

import { ObjectSplitter, fields } from './json.js'
import { send } from './server.js'

/** @typedef {Map<string, string>} Row the JSON text of each column */

/**
 * @typedef {object} Listener
 * @property {(isLive: boolean) => void} [start]
 * @property {(row: Row) => boolean} row returns false to cancel the statement
 * @property {(messages: string[]) => void} warnings all warnings so far
 */

/** The user can stop a statement earlier. */
const TIMEOUT_MS = 24 * 3600 * 1000

/**
 * Resolves when the rows have ended, or the listener has cancelled the statement.
 * @param {string} sql
 * @param {AbortSignal} signal
 * @param {Listener} listener
 */
export async function run(sql, signal, listener) {
  const response = await send('POST', '/v1/sql', { sql, warnings: true, timeout_ms: TIMEOUT_MS }, signal)
  const isLive = response.headers.get('content-type') === 'application/x-ndjson'
  listener.start?.(isLive)
  if (response.body === null) return
  const [pieces, splitter] = [response.body.pipeThrough(new TextDecoderStream()).getReader(), new ObjectSplitter()]
  for (let piece = await pieces.read(); !piece.done; piece = await pieces.read()) {
    for (const text of splitter.push(piece.value)) {
      const row = fields(text)
      // A row can have a column with one of these names, so the shape of the value decides.
      const only = (/** @type {string} */ name) => (row.size === 1 ? JSON.parse(row.get(name) ?? 'null') : null)
      const [error, warnings] = [only('error'), only('warnings')]
      if (isLive && hasFields(error, ['code', 'message'])) throw new Error(error.message)
      if (Array.isArray(warnings) && hasFields(warnings[0], ['message', 'reason', 'rows'])) {
        listener.warnings(warnings.map((warning) => String(warning?.message)))
      } else if (!listener.row(row)) {
        return pieces.cancel()
      }
    }
  }
}

/**
 * @param {any} value
 * @param {string[]} names sorted
 */
function hasFields(value, names) {
  return typeof value === 'object' && value !== null && Object.keys(value).sort().join() === names.join()
}

/**
 * Returns whether a statement can delete records or the state of a query, or changes every row of a table.
 * @param {string} sql
 */
export function isDestructive(sql) {
  return /^\W*(DROP|TERMINATE|ALTER|TRUNCATE|CREATE\s+OR\s+REPLACE|(UPDATE|DELETE)(?!.*\bWHERE\b))\b/is.test(
    keywords(sql),
  )
}

/** @param {string} sql */
export function isChange(sql) {
  return /^\W*(INSERT|UPDATE|DELETE|TRUNCATE)\b/i.test(keywords(sql))
}

/** @param {string} change */
export function returnsRows(change) {
  return /\bRETURNING\b/i.test(keywords(change))
}

/**
 * Returns whether the result of a statement describes resources.
 * @param {string} sql
 */
export function isAboutResources(sql) {
  return /^\W*(SHOW|DESC|DESCRIBE|CREATE|ALTER)\b/i.test(keywords(sql))
}

/**
 * Removes comments, strings and quoted names.
 * @param {string} sql
 */
function keywords(sql) {
  return sql.replace(/(--|\/\/)[^\r\n]*|\/\*.*?\*\/|'[^']*'|"[^"]*"/gs, ' ')
}

/**
 * Quotes a name for a statement.
 * @param {string} name
 */
export function identifier(name) {
  return `"${name.replaceAll('"', '""')}"`
}

/**
 * Quotes a string for a statement.
 * @param {string} text
 */
export function literal(text) {
  return `'${text.replaceAll("'", "''")}'`
}
