/**
 * Converts between the values of a typed record and the type labels that store them, such as `{ $timestamp: … }`.
 *
 * No function changes its argument. Each copies only the parts that differ, so plain JSON costs no allocation.
 */
import { types } from 'node:util'

import { Decimal } from './decimal.js'
import { native } from './errors.js'
import { labelRefusalOf } from './label-forms.js'
import { LongNumber } from './long-numbers.js'
import { binding } from './native.js'
import { rowsOf } from './row-values.js'
import { SqlInterval, SqlText, SqlTime } from './sql-times.js'
import { textOfPath, type Path } from './standard-schema.js'
import { nativeLabelOf, parseDate, storedInteger } from './stored-forms.js'
import { withJsonForRow } from './to-json.js'
import { hasHiddenContent, isPlain, refuse } from './values.js'

/** Maximum nesting depth of an HRecord. It also ends a cycle. */
const MAX_DEPTH = 30

/** Returns a value with labels for times, decimals, bytes and large integers. `encodeFields` checks all other values. */
export function withLabels(value: unknown, path: Path = []): unknown {
  if (typeof value === 'bigint') return storedInteger(value)
  if (typeof value !== 'object' || value === null) return value
  if (isPlain(value)) return labelFields(value, 'toJSON' in value ? { ...value } : undefined, path)
  if (Array.isArray(value)) return labelItems(value, path)
  const label = value instanceof SqlText ? value.stored() : nativeLabelOf(value)
  if (label !== undefined) return label
  if (types.isDate(value)) throw unstorable(path, 'the Date is invalid')
  if (typeof (value as { toJSON?: unknown }).toJSON === 'function') return value
  if (types.isSet(value)) return labelItems([...value], path)
  if (types.isMap(value)) {
    refuseLabelForm(Object.fromEntries(value), path)
    return new Map(Array.from(value, ([key, item]) => [key, inner(item, String(key), path)]))
  }
  if (hasHiddenContent(value)) return value
  const copy = { ...value }
  return labelFields(copy, copy, path)
}

function labelFields(fields: Record<string, unknown>, copy: Record<string, unknown> | undefined, path: Path): object {
  let isChecked = false
  for (const name in fields) {
    if (!isChecked && name[0] === '$') isChecked = refuseLabelForm(fields, path)
    const field = fields[name]
    if (typeof field === 'string' || typeof field === 'number' || typeof field === 'boolean') continue
    const labelled = inner(field, name, path)
    if (labelled === undefined) delete (copy ??= { ...fields })[name]
    else if (labelled !== field) (copy ??= { ...fields })[name] = labelled
  }
  return copy ?? fields
}

/** A whole record is never a label. */
function refuseLabelForm(object: object, path: Path): true {
  const reason = path.length > 0 ? labelRefusalOf(object) : undefined
  if (reason !== undefined) throw unstorable(path, reason)
  return true
}

function labelItems(items: unknown[], path: Path): unknown[] {
  return mapItems('toJSON' in items ? [...items] : items, (item, index) => inner(item, index, path) ?? null)
}

function inner(value: unknown, step: string | number, path: Path): unknown {
  if (path.length >= MAX_DEPTH)
    throw unstorable(path, `it is nested deeper than ${MAX_DEPTH} levels, or contains itself`)
  path.push(step)
  const labelled = withLabels(value, path)
  path.pop()
  return labelled
}

/** Returns the error for a field that an append refuses. */
export function unstorable(path: Path, reason: string): Error {
  return refuse(
    `${path.length > 0 ? `field ${JSON.stringify(textOfPath(path))}` : 'the value'} cannot be stored: ${reason}`,
  )
}

/** Like `map`, but returns the same array if no item changes. */
export function mapItems(items: unknown[], convert: (item: unknown, index: number) => unknown): unknown[] {
  let copy: unknown[] | undefined
  for (let index = 0; index < items.length; index += 1) {
    const converted = convert(items[index], index)
    if (converted !== items[index]) (copy ??= [...items])[index] = converted
  }
  return copy ?? items
}

/** Converts each field. Returns the same object if none changes. */
export function mapFields(fields: Record<string, unknown>, convert: (field: unknown, name: string) => unknown): object {
  let copy: Record<string, unknown> | undefined
  for (const name in fields) {
    const field = fields[name]
    const converted = convert(field, name)
    if (converted !== field) (copy ??= { ...fields })[name] = converted
  }
  return copy ?? fields
}

/** Returns the name of an object's only field, if it starts with a dollar sign. */
export function labelNameOf(object: object): string | undefined {
  let found: string | undefined
  for (const name in object) {
    if (found !== undefined || name[0] !== '$') return undefined
    found = name
  }
  return found
}

/** Returns stored JSON with native values for its labels. */
export function nativeOf(stored: unknown): unknown {
  if (typeof stored !== 'object' || stored === null) return stored
  const label = isPlain(stored) ? labelNameOf(stored) : undefined
  return label === undefined ? nativeContentOf(stored) : valueOf(label, stored as Record<string, unknown>)
}

/** Like `nativeOf`, for a whole record, which is never a label itself. */
export function nativeContentOf(stored: unknown): unknown {
  if (Array.isArray(stored)) return mapItems(stored, nativeOf)
  if (isPlain(stored)) return mapFields(stored, nativeOf)
  return stored instanceof LongNumber ? stored.native() : stored
}

/** Like `nativeContentOf`, for a record without a codec. As with a row, `JSON.stringify` takes its large integers. */
export function nativeRecordOf(stored: unknown): unknown {
  const record = nativeContentOf(stored)
  allowJson(record)
  return record
}

function allowJson(holder: unknown): void {
  if (!Array.isArray(holder) && !isPlain(holder)) return
  for (const part of Object.values(holder)) {
    if (typeof part === 'object') allowJson(part)
    else if (typeof part === 'bigint' && !('toJSON' in holder)) withJsonForRow(holder)
  }
}

/** Gives a row with labels the values that `select` returns. */
function nativeRowOf(row: Record<string, unknown>): Record<string, unknown> {
  return rowsOf(native(() => binding.payloadRow(Buffer.from(JSON.stringify(row)), false)))[0]!
}

/** Reads the most common forms directly, and leaves all others to the core. */
function valueOf(label: string, object: Record<string, unknown>): unknown {
  const content = object[label]
  const direct =
    typeof content === 'string' ? valueOfText(label, content) : label === '$binary' ? bytesOf(content) : undefined
  if (direct !== undefined) return direct
  const { value } = nativeRowOf({ value: object })
  // An ordinary object, such as `{ $ref: … }`, can contain labels.
  return isPlain(value) ? nativeContentOf(object) : value
}

function valueOfText(label: string, text: string): unknown {
  switch (label) {
    case '$numberLong':
      if (!/^-?[1-9]\d{0,17}$/.test(text)) return undefined
      return Number.isSafeInteger(Number(text)) ? Number(text) : BigInt(text)
    case '$numberDecimal':
      return Decimal.isValid(text) ? new Decimal(text) : undefined
    case '$timestamp':
      return text.endsWith('Z') ? parseDate(text) : undefined
    case '$date':
      return text.length === 10 ? parseDate(text) : undefined
    case '$time':
      return SqlTime.isValid(text) ? text : undefined
    case '$interval':
      return SqlInterval.isValid(text) ? text : undefined
  }
  return undefined
}

function bytesOf(content: unknown): Buffer | undefined {
  if (!isPlain(content) || Object.keys(content).length !== 2) return undefined
  const { base64, subType } = content
  if (typeof base64 !== 'string' || typeof subType !== 'string') return undefined
  const bytes = Buffer.from(base64, 'base64')
  // `Buffer` skips characters that are not Base64.
  return bytes.toString('base64') === base64 ? bytes : undefined
}
