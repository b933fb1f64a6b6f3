/**
 * Serialises an HRecord as JSON. Values that `JSON.stringify` would alter are converted, or rejected with their path.
 */
import { types } from 'node:util'

import { HStreamError } from './errors.js'
import { labelRefusalOf } from './label-forms.js'
import { SqlText } from './sql-times.js'
import { nativeLabelOf, storedBinary, storedInteger } from './stored-forms.js'
import { encodeStruct } from './struct-encoder.js'
import { withoutJsonForRow } from './to-json.js'
import { describe, isFieldKey, isOpaque, isPlain, isStoredAsJson, refuse } from './values.js'

/** Exceeds the maximum depth of an HRecord, and ends the check of a cycle. */
const MAX_DEPTH = 32

/** The payload of a record. */
export interface Encoded {
  /** For an HRecord: its encoded bytes, or JSON text for the core to encode. */
  payload: Uint8Array | string
  hrecord: boolean
}

/** Encodes the JSON that a codec has made of a value. */
export function encodeFields(stored: unknown): Encoded {
  if (!isPlain(stored)) {
    const advice = isStoredAsJson(stored) ? '; pass the result of its toJSON' : ''
    throw refuse(`a typed record is stored as an object with fields or as bytes, not as ${describe(stored)}${advice}`)
  }
  return { payload: encodeStruct(stored, true) ?? hrecordJson(stored, true), hrecord: true }
}

/** Times, decimals and bytes get their type labels. With `hasLabels`, the payload is a result of `withLabels`. */
export function hrecordJson(payload: object, hasLabels = false): string {
  let text: string | undefined
  try {
    text = isJson(payload, 0) ? JSON.stringify(payload) : undefined
    // Only half a surrogate pair is written as such an escape.
    if (text === undefined || text.includes('\\ud')) text = JSON.stringify(payload, converter(hasLabels))
  } catch (error) {
    if (error instanceof HStreamError) throw error
    throw refuse(`the payload cannot be written as JSON: ${(error as Error).message}`)
  }
  return text
}

/** Whether a value needs no conversion. Most do not, and `JSON.stringify` is faster without a replacer. */
function isJson(value: unknown, depth: number): boolean {
  if (typeof value === 'number') return Number.isFinite(value)
  if (typeof value === 'string' || typeof value === 'boolean' || value === undefined || value === null) return true
  if (typeof value !== 'object' || depth > MAX_DEPTH) return false
  if ('toJSON' in value) return false
  if (Array.isArray(value)) return value.every((item) => isJson(item, depth + 1))
  if (!isPlain(value)) return false
  for (const name in value) {
    if (name[0] === '$' || !isJson(value[name], depth + 1)) return false
  }
  return true
}

/** A replacer for one call of `JSON.stringify`, which has applied `toJSON` to each value already. */
function converter(hasLabels: boolean): (this: Record<string, unknown>, name: string, value: unknown) => unknown {
  const paths = new Map<unknown, string>()
  // The same result for the same source, so that `JSON.stringify` finds cycles.
  const converted = new Map<object, unknown>()
  return function (name, given) {
    const isItem = Array.isArray(this)
    const parent = paths.get(this)
    const path = isItem ? `${parent}[${name}]` : parent ? `${parent}.${name}` : name
    const fail = (reason: string): never => {
      throw refuse(`${path ? `field ${JSON.stringify(path)}` : 'the payload'} cannot be written as JSON: ${reason}`)
    }
    const original = this[name]
    if (types.isDate(original) && Number.isNaN(original.getTime())) fail('the Date is invalid')
    const label = typeof original === 'object' ? labelOf(original) : undefined
    if (label !== undefined) return label
    if (given === undefined && original !== undefined) fail('its toJSON gives nothing')
    const value: unknown = withoutJsonForRow(original) ?? (types.isBoxedPrimitive(given) ? given.valueOf() : given)
    if (!name.isWellFormed() || (typeof value === 'string' && !value.isWellFormed()))
      fail('it has half a surrogate pair')
    if (typeof value === 'number' && !Number.isFinite(value)) fail(`JSON has no ${value}; write null or a string`)
    if (typeof value === 'bigint') return storedInteger(value)
    // A function in an object is a method, not a field.
    if (typeof value === 'symbol' || (typeof value === 'function' && isItem)) fail(`it is a ${typeof value}`)
    if (typeof value !== 'object' || value === null) return value
    const result = converted.get(value) ?? convertObject(value, fail)
    // `withLabels` has checked everything but the results of `toJSON`.
    const isChecked = parent === undefined || (hasLabels && given === original)
    const reason = isChecked || Array.isArray(result) ? undefined : labelRefusalOf(result)
    if (reason !== undefined) throw refuse(`field ${JSON.stringify(path)} cannot be stored: ${reason}`)
    converted.set(value, result)
    paths.set(result, path)
    return result
  }
}

/** Returns the stored form of a value of which JSON would lose the type or some digits. */
function labelOf(value: object | null): unknown {
  if (value instanceof SqlText) return value.stored()
  if (types.isAnyArrayBuffer(value)) return storedBinary(new Uint8Array(value))
  if (types.isDataView(value)) return storedBinary(new Uint8Array(value.buffer, value.byteOffset, value.byteLength))
  return nativeLabelOf(value)
}

function convertObject(value: object, fail: (reason: string) => never): object {
  if (Array.isArray(value) || isPlain(value)) return value
  if (types.isSet(value) || types.isTypedArray(value)) return [...value]
  if (types.isMap(value)) return objectOfMap(value, fail)
  if (types.isNativeError(value)) {
    // These properties are not enumerable.
    const { name, message, stack, cause } = value
    return Object.assign({ name, message, stack, cause }, value)
  }
  return isOpaque(value) ? fail(`a ${describe(value)} has no fields; convert it first`) : value
}

function objectOfMap(map: ReadonlyMap<unknown, unknown>, fail: (reason: string) => never): object {
  const fields: Record<string, unknown> = Object.create(null)
  for (const [key, value] of map) {
    if (!isFieldKey(key)) {
      fail(`a key of a Map must be a string or a number, not ${describe(key)}`)
    }
    const name = String(key)
    if (name in fields) fail(`two keys have the name ${JSON.stringify(name)}`)
    fields[name] = value
  }
  return fields
}
