/** Serialises the parameters of a query. `src/parameters.rs` is the counterpart, and reports the refused values. */
import { types } from 'node:util'

import { Decimal } from './decimal.js'
import { SqlText } from './sql-times.js'
import { exactTextOf, storedDate } from './stored-forms.js'
import { describe, isBytes, isFieldKey, isPlain, refuse } from './values.js'

/** The core's `MAX_PARAMETER_DEPTH`. It also ends a cycle. */
const MAX_DEPTH = 30

/**
 * The values of a statement's placeholders: an array for `$1` and `?`, or an object or a `Map` for `$name` and `:name`.
 *
 * A value is null, a boolean, a number, a bigint, a string, a `Date`, a `Uint8Array`, a `Decimal`, a `SqlDate`,
 * `SqlTime` or `SqlInterval`, or an array, `Set`, plain object or `Map` of such values.
 */
export type QueryParameters = readonly unknown[] | object

export function parametersText(params: QueryParameters | null | undefined): string {
  if (params === undefined || params === null) return '[]'
  const writer = new Writer()
  if (Array.isArray(params)) return JSON.stringify(writer.items(params, 0))
  if (isPlain(params) || types.isMap(params)) return JSON.stringify(writer.fields(entriesOf(params), 0))
  throw refuse(`parameters are an array or a plain object, not ${describe(params)}; write [value] for one value`)
}

function entriesOf(fields: object): [unknown, unknown][] {
  return types.isMap(fields) ? [...fields] : Object.entries(fields)
}

/** Writes each value as JSON, as a type label, or as `[tag, content]`. It skips the values after the first that it refuses. */
class Writer {
  #hasRefused = false

  items(items: Iterable<unknown>, depth: number): unknown[] {
    return Array.from(items, (item) => this.#write(item, depth))
  }

  fields(entries: [unknown, unknown][], depth: number): object {
    return Object.fromEntries(
      entries.map(([name, value]) =>
        typeof name === 'string' && name.isWellFormed()
          ? [name, this.#write(value, depth)]
          : [String(name).toWellFormed(), this.#refuse('the key is not a valid string')],
      ),
    )
  }

  #write(value: unknown, depth: number): unknown {
    if (this.#hasRefused) return null
    switch (typeof value) {
      case 'boolean':
        return value
      case 'string':
        return value.isWellFormed() ? value : this.#refuse('the string has half a surrogate pair')
      case 'number':
        return [Number.isSafeInteger(value) ? 'integer' : 'float', String(value)]
      case 'bigint':
        return ['integer', String(value)]
      case 'undefined':
        return this.#refuse('it is undefined; pass null for NULL')
      case 'object':
        return value && this.#writeObject(value, depth + 1)
      default:
        return this.#refuse(`a ${typeof value} has no SQL type`)
    }
  }

  #writeObject(value: object, depth: number): unknown {
    if (types.isDate(value)) return exactTextOf(value) ? storedDate(value) : ['date', value.getTime()]
    if (value instanceof Decimal) return { $numberDecimal: value.digits }
    if (value instanceof SqlText) return value.stored()
    if (isBytes(value)) return ['bytes', Buffer.from(value).toString('base64')]
    if (depth > MAX_DEPTH) return this.#refuse(`arrays and objects are nested deeper than ${MAX_DEPTH}`)
    if (Array.isArray(value) || types.isSet(value)) {
      // As in a record, an undefined item is null.
      const items = Array.from(value, (item: unknown) => item ?? null)
      return ['array', this.items(items, depth)]
    }
    if (isPlain(value) || types.isMap(value)) return this.#writeFields(value, depth)
    return this.#refuse(`a ${describe(value)} has no SQL type; convert it first`)
  }

  /** As in a record, keys become strings, and undefined fields are left out. */
  #writeFields(value: object, depth: number): unknown {
    const entries = entriesOf(value)
      .filter(([, field]) => field !== undefined)
      .map(([key, field]): [unknown, unknown] => [isFieldKey(key) ? String(key) : key, field])
    if (new Map(entries).size < entries.length) return this.#refuse('two keys of the Map have the same text')
    return ['object', this.fields(entries, depth)]
  }

  #refuse(reason: string): unknown {
    this.#hasRefused = true
    return ['refused', reason]
  }
}
