/** Parses the rows that `src/row_values.rs` writes. */
import type { Row } from './resources.js'
import { withJsonForBigInts } from './to-json.js'

/** Selects the values of rows. */
export interface RowOptions {
  /**
   * Gives a `TIMESTAMP` or `DATE` as a `Date`, a `BYTEA` as a `Buffer`, and every `DECIMAL` as a string of its digits.
   * Default: JSON values, with times as ISO 8601 strings and bytes as Base64.
   */
  native?: boolean | undefined
}

const MAKERS = {
  bigint: (digits: string) => BigInt(digits),
  number: (text: string) => Number(text),
  string: (text: string) => text,
  bytes: (base64: string) => Buffer.from(base64, 'base64'),
  date: (milliseconds: number) => new Date(milliseconds),
}

interface Written {
  rows: Row[]
  replacements: [path: (string | number)[], kind: keyof typeof MAKERS, content: never][]
}

/** @internal */
export function rowsOf(text: string): Row[] {
  const { rows, replacements } = JSON.parse(text) as Written
  for (const [path, kind, content] of replacements) {
    const name = path.pop()!
    const holder = path.reduce<object>((inner, step) => (inner as Record<string, object>)[step]!, rows)
    ;(holder as Record<string, unknown>)[name] = MAKERS[kind](content)
    // It may already be set, or be the name of a column.
    if (kind === 'bigint' && !('toJSON' in holder)) withJsonForBigInts(holder)
  }
  return rows
}
