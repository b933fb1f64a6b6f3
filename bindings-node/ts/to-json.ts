/**
 * Adds a `toJSON` to results, because `JSON.stringify` rejects a bigint and writes a `Map` as `{}`. The property is not
 * enumerable, so comparisons, copies, `console.log` and `structuredClone` ignore it.
 */

/** For an object that holds a bigint. */
export function withJsonForBigInts<T extends object>(value: T): T {
  return withJson(value, fieldsToJson)
}

/** Like `withJsonForBigInts`, for a part of a row. An append ignores this `toJSON`, and stores integers. */
export function withJsonForRow<T extends object>(value: T): T {
  return withJson(value, rowToJson)
}

/** Returns a copy without the `toJSON` of `withJsonForRow`, or `undefined` if the value has none. */
export function withoutJsonForRow(value: unknown): object | undefined {
  if (typeof value !== 'object' || (value as { toJSON?: unknown } | null)?.toJSON !== rowToJson) return undefined
  return Array.isArray(value) ? [...value] : { ...value }
}

function rowToJson(this: object): unknown {
  return Array.isArray(this) ? itemsToJson.call(this) : fieldsToJson.call(this)
}

export function withJsonForMap(map: Map<unknown, unknown>): Map<unknown, unknown> {
  return withJson(map, mapToJson)
}

function withJson<T extends object>(value: T, toJSON: (this: T) => unknown): T {
  return Object.defineProperty(value, 'toJSON', { value: toJSON, configurable: true, writable: true })
}

function fieldsToJson(this: object): unknown {
  return Object.fromEntries(Object.entries(this).map(([name, value]) => [name, jsonOf(value)]))
}

function mapToJson(this: Map<unknown, unknown>): unknown {
  return Object.fromEntries([...this].map(([name, value]) => [String(name), jsonOf(value)]))
}

function itemsToJson(this: unknown[]): unknown {
  return this.map(jsonOf)
}

/** A bigint becomes a string, as in a `RecordId`. */
function jsonOf(value: unknown): unknown {
  return typeof value === 'bigint' ? String(value) : value
}
