/** Parses the rows that `src/row_values.rs` writes. */
import type { Row } from './resources.js'
import { readDate } from './stored-forms.js'
import { withJsonForRow } from './to-json.js'

/** Each function takes the content of a replacement, and the plain JSON value at its place. */
const NATIVE = {
  bigint: (digits: string): unknown => BigInt(digits),
  number: (text: string): unknown => Number(text),
  string: (digits: string): unknown => digits,
  bytes: (base64: string): unknown => Buffer.from(base64, 'base64'),
  date: (milliseconds: number, text: string): unknown => readDate(new Date(milliseconds), text),
}

const LABELLED: typeof NATIVE = {
  bigint: ($numberLong) => ({ $numberLong }),
  number: ($numberDouble) => ({ $numberDouble }),
  string: ($numberDecimal) => ({ $numberDecimal }),
  bytes: (base64) => ({ $binary: { base64, subType: '00' } }),
  date: (_, text) => (text.includes(':') ? { $timestamp: text } : { $date: text }),
}

interface Written {
  rows: Row[]
  replacements: [path: (string | number)[], kind: keyof typeof NATIVE, content: never][]
}

/** @internal */
export function rowsOf(text: string): Row[] {
  return parse(text, NATIVE)
}

/** Returns rows with type labels, as a codec expects them. @internal */
export function labelledRowsOf(text: string): Row[] {
  return parse(text, LABELLED)
}

function parse(text: string, makers: typeof NATIVE): Row[] {
  const { rows, replacements } = JSON.parse(text) as Written
  for (const [path, kind, content] of replacements) {
    const name = path.pop()!
    const holder = path.reduce<object>((inner, step) => (inner as Record<string, object>)[step]!, rows) as Row
    const value = (holder[name] = makers[kind](content, holder[name] as string))
    // It may already be set, or be the name of a column.
    if (typeof value === 'bigint' && !('toJSON' in holder)) withJsonForRow(holder)
  }
  return rows
}
