/**
 * Converts values to and from the native module. `src/value.rs` is the counterpart.
 *
 * Type checks never use `instanceof` with built-in classes, because a value from another context (Jest, `node:vm`) has
 * a different class of the same name.
 */
import { isUtf8 } from 'node:buffer'
import { inspect, types } from 'node:util'

import { HStreamError, InvalidArgumentError, fromJson } from './errors.js'
import { RecordId } from './record-id.js'
import { withJsonForBigInts, withJsonForMap } from './to-json.js'

export const isBytes: (value: unknown) => value is Uint8Array = types.isUint8Array

/** Whether a value is an object literal or an object without a prototype. */
export function isPlain(value: unknown): value is Record<string, unknown> {
  if (typeof value !== 'object' || value === null || Array.isArray(value)) return false
  const prototype: unknown = Object.getPrototypeOf(value)
  return prototype === Object.prototype || prototype === null || Object.getPrototypeOf(prototype) === null
}

/** An instance whose content `JSON.stringify` does not see, such as a promise or an `ArrayBuffer`. */
export function isOpaque(value: object): boolean {
  return !isPlain(value) && Object.keys(value).length === 0
}

/** Whether an instance's content is more than its enumerable fields. */
export function hasHiddenContent(value: object): boolean {
  return types.isTypedArray(value) || types.isNativeError(value) || types.isBoxedPrimitive(value) || isOpaque(value)
}

/** Whether the key of a `Map` can be the name of a field. */
export function isFieldKey(key: unknown): boolean {
  return ['string', 'number', 'bigint', 'boolean'].includes(typeof key)
}

/** Refuses a string that UTF-8 cannot hold. */
export function checkUnicode(text: string, what: string): string {
  if (!text.isWellFormed()) throw refuse(`${what} is not Unicode: it has half a surrogate pair`)
  return text
}

/** Reads attributes from an object, a `Map` or a list of pairs. Undefined and null values are omitted. */
export function textPairs(value: object): [string, string][] {
  if (typeof value !== 'object') throw refuse(`attributes are an object or a list of pairs, not ${describe(value)}`)
  const pairs: [string, string][] = []
  for (const pair of Symbol.iterator in value ? (value as Iterable<unknown>) : Object.entries(value)) {
    if (!Array.isArray(pair) || pair.length !== 2) {
      throw refuse(`an attribute in a list is a pair [name, value], not ${describe(pair)}`)
    }
    if (pair[1] === undefined || pair[1] === null) continue
    const name = textOf(pair[0], 'the name of an attribute')
    pairs.push([name, textOf(pair[1], `attribute "${name}"`)])
  }
  return pairs
}

/** Converts a primitive, UTF-8 bytes, a date, or an instance with its own `toString`, such as a `URL`, to a string. */
function textOf(value: unknown, what: string): string {
  if (typeof value === 'string') return checkUnicode(value, what)
  if (typeof value === 'number' || typeof value === 'bigint' || typeof value === 'boolean') return String(value)
  if (isBytes(value)) {
    if (!isUtf8(value)) throw refuse(`${what}: the bytes are not UTF-8 text; encode them, for example as Base64`)
    return Buffer.from(value.buffer, value.byteOffset, value.byteLength).toString()
  }
  if (types.isDate(value)) {
    if (Number.isNaN(value.getTime())) throw refuse(`${what}: the Date is invalid: it holds no time`)
    return value.toISOString()
  }
  if (!hasText(value)) throw refuse(`${what}: a string is expected, not ${describe(value)}`)
  return checkUnicode(String(value), what)
}

function hasText(value: unknown): boolean {
  if (typeof value !== 'object' || value === null || Array.isArray(value) || types.isTypedArray(value)) return false
  return 'toString' in value && !String(value).startsWith('[object ')
}

/** Returns a value's type name, for error messages. */
export function describe(value: unknown): string {
  if (value === null || typeof value !== 'object') return value === null ? 'null' : typeof value
  const name = (value.constructor as { name?: string } | undefined)?.name ?? 'object'
  return name === 'Object' && !isPlain(value) ? 'an object that inherits from another' : name
}

export function refuse(message: string): InvalidArgumentError {
  return new InvalidArgumentError(message, { kind: 'invalid_argument' })
}

/** Refuses `native` in a call that would otherwise ignore it, because its caller may expect other values. */
export function refuseNativeOption(options: unknown): void {
  if (!isPlain(options) || options['native'] === undefined) return
  throw refuse('there is no option "native", because times, decimals and bytes always keep their types; remove it')
}

/** Serialises options or arguments as JSON. Ids, times and bytes become strings. Null selects the default. */
export function toText(values: object | null | undefined): string {
  if (values === undefined || values === null) return '{}'
  if (typeof values !== 'object') throw refuse(`options are an object, not ${describe(values)}`)
  try {
    return JSON.stringify(values, plain)
  } catch (error) {
    if (error instanceof HStreamError) throw error
    throw refuse(`the options cannot be written as JSON: ${(error as Error).message}`)
  }
}

function plain(this: Record<string, unknown>, name: string): unknown {
  // Read the original value: the replacer's second argument has already passed through `toJSON`, as for a Buffer.
  const value = this[name]
  if (name === 'codec' && ('~standard' in Object(value) || typeof Object(value).decode === 'function')) {
    throw refuse(
      'this call has no option "codec"; pass it to the client\'s producer, consumer, reader, append, execute, select or query',
    )
  }
  switch (typeof value) {
    case 'bigint':
      return String(value)
    case 'number':
      return Number.isFinite(value) ? value : String(value)
    case 'function':
    case 'symbol':
      throw refuse(`"${name}": a ${typeof value} is not a valid option value`)
  }
  if (typeof value !== 'object' || value === null || Array.isArray(value)) return value
  if (isPlain(value)) return value
  if (types.isMap(value)) return Object.fromEntries(value)
  // A value with its own string form, such as a RecordId or a URL, is passed as that string.
  if (isBytes(value) || hasText(value)) return textOf(value, `"${name}"`)
  if (types.isSet(value) || types.isTypedArray(value)) return [...value]
  // The top-level object has the empty name and may have no fields.
  if (name !== '' && isOpaque(value)) throw refuse(`"${name}": a ${describe(value)} is not a valid option value`)
  return value
}

/** Parses a result or event. Missing values are undefined. */
export function fromText(text: string): unknown {
  return revive(JSON.parse(text)) ?? undefined
}

function revive(written: unknown): unknown {
  if (!Array.isArray(written)) return written
  const [kind, ...parts] = written as [string, ...unknown[]]
  switch (kind) {
    case 'bigint':
      return BigInt(parts[0] as string)
    case 'number':
      return Number(parts[0])
    case 'id':
      return RecordId.parse(parts[0] as string)
    case 'error':
      return fromJson(parts[0] as string)
    case 'list':
      return parts.map(revive)
    case 'map':
      return withJsonForMap(new Map(pairs(parts).map(([name, value]) => [revive(name), revive(value)])))
    case 'object': {
      const fields = pairs(parts).map(([name, value]) => [camel(name as string), revive(value)] as const)
      const object = Object.fromEntries(fields)
      return fields.some(([, value]) => typeof value === 'bigint') ? withJsonForBigInts(object) : object
    }
  }
  // Plain JSON from a server or the application.
  return parts[0]
}

function pairs(parts: unknown[]): [unknown, unknown][] {
  return Array.from({ length: parts.length / 2 }, (_, index) => [parts[2 * index], parts[2 * index + 1]])
}

/** Converts snake case to camel case. */
export function camel(name: string): string {
  return name.replace(/_(\w)/g, (_, letter: string) => letter.toUpperCase())
}

/** Returns the message of a thrown value. */
export function messageOf(thrown: unknown): string {
  const message = (thrown as Error | null | undefined)?.message
  if (typeof message === 'string') return message
  // `String` fails for an object without a prototype.
  return isPlain(thrown) ? inspect(thrown) : String(thrown)
}

/** Returns the class and message of an exception. They become the reason of a dead letter. */
export function summaryOf(error: unknown): string {
  const name = (error as Error | null | undefined)?.name
  return typeof name === 'string' ? `${name}: ${messageOf(error)}` : messageOf(error)
}

/** Whether an append stores the result of `toJSON`. It ignores the hidden method that rows have. */
export function isStoredAsJson(value: unknown): value is { toJSON(): unknown } {
  if (typeof (value as { toJSON?: unknown } | null | undefined)?.toJSON !== 'function') return false
  return !isPlain(value) || Object.prototype.propertyIsEnumerable.call(value, 'toJSON')
}

/** Returns the result of `toJSON`. As in `JSON.stringify`, a method of that result is not called in turn. */
export function jsonOf(value: { toJSON(): unknown }): unknown {
  const json = value.toJSON()
  return isStoredAsJson(json) ? { ...json, toJSON: undefined } : json
}
