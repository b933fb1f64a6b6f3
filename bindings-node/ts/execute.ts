/** Runs a statement to its end. */
import { Undecoded, type Decoder } from './codec.js'
import { ClosedError, CodecError, withCause } from './errors.js'
import type { NativeClient, NativeStatementResult } from './native.js'
import { ask, type KeepAlive } from './port.js'
import type { Row } from './resources.js'
import { labelledRowsOf, rowsOf } from './row-values.js'
import { decodeRows, type QueryWarning, type Statement } from './statement.js'

/** The result of `client.execute`. Iterating over it yields its rows. */
export interface StatementResult<T = Row> extends Iterable<T> {
  /** The rows of a `SELECT`, of `RETURNING`, or of a reply such as that of `SHOW`. */
  rows: T[]
  /** The number of rows that were selected, changed or appended. `null` if the statement has no count. */
  rowCount: number | null
  /** The names of the columns, in order. */
  columns: string[]
  /** The statement's warnings, which also go to `onWarning`. */
  warnings: QueryWarning[]
}

/** @internal */
export async function execute<T>(
  client: NativeClient,
  keepAlive: KeepAlive,
  sql: string,
  { parameters, limits, decode, onWarning }: Statement,
): Promise<StatementResult<T>> {
  const result = await ask<NativeStatementResult>(keepAlive, 'execute', limits, (...to) =>
    client.execute(...to, sql, parameters),
  )
  // A close discards the rows that were not yet read.
  if (client.isClosed) {
    throw new ClosedError('execute: the statement has run, but the client was closed before its result arrived', {
      kind: 'closed',
      mayHaveBeenApplied: true,
    })
  }
  const { parts, rowCount = null, columns } = result
  const warnings = JSON.parse(result.warnings) as QueryWarning[]
  for (const warning of warnings) onWarning(warning)
  const rows = decode ? await decodeResult(decode, parts.flatMap(labelledRowsOf)) : parts.flatMap(rowsOf)
  const outcome = { rows: rows as T[], rowCount, columns, warnings }
  // Not enumerable, so the result equals a plain object.
  return Object.defineProperty(outcome, Symbol.iterator, { value: () => outcome.rows.values() }) as StatementResult<T>
}

/** Decodes the rows of a statement that has taken effect. */
async function decodeResult(decode: Decoder, rows: Row[]): Promise<unknown[]> {
  const values = await decodeRows(decode, rows)
  const invalid = values.find((value) => value instanceof Undecoded)
  if (invalid === undefined) return values
  const { message, cause } = invalid.error as Error
  const error = new CodecError(`the statement has run, but ${message}`, { kind: 'codec', mayHaveBeenApplied: true })
  throw withCause(error, cause)
}
