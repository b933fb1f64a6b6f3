/** Compares a value with the one that a codec reads back. */
import { isDeepStrictEqual, types } from 'node:util'

import type { Path } from './standard-schema.js'
import { copyStoredForms } from './stored-forms.js'
import { hasHiddenContent, isBytes, isOpaque, isPlain, isStoredAsJson, jsonOf } from './values.js'

/** Exceeds the depth of any record, and ends a cycle. */
const MAX_DEPTH = 64
/** Ends the comparison of an endless iterable. */
const MAX_ITEMS = 100_000
const NO_NAMES: ReadonlySet<string> = new Set()

/** The first place where two values differ. */
export interface Difference {
  path: Path
  given: unknown
  read: unknown
}

type Fields = Record<string, unknown>

/**
 * Returns where `read` lacks or changes something of `given`. It may have more fields, such as defaults.
 *
 * As in TypeScript, an instance equals an object with its fields. Its getters count if `fieldNames` has them.
 */
export function differenceOf(given: unknown, read: unknown, fieldNames = NO_NAMES, depth = 0): Difference | undefined {
  if (given === read || depth > MAX_DEPTH) return undefined
  if (isPlain(given) && isPlain(read)) return inFields(given, read, fieldNames, depth + 1)
  if (typeof given !== 'object' || given === null) return unless(Object.is(given, read), given, read)
  const inner = (one: unknown, other: unknown) => differenceOf(one, other, fieldNames, depth + 1)
  if (typeof read !== 'object' || read === null) return { path: [], given, read }
  if (Array.isArray(given)) {
    if (!Array.isArray(read) || read.length !== given.length) return { path: [], given, read }
    for (let index = 0; index < given.length; index += 1) {
      const difference = inner(given[index], read[index])
      if (difference) return below(index, difference)
    }
    return undefined
  }
  if (types.isDate(given)) return unless(types.isDate(read) && read.getTime() === given.getTime(), given, read)
  if (isBytes(given)) return unless(isBytes(read) && Buffer.compare(given, read) === 0, given, read)
  if (types.isSet(given)) return types.isSet(read) ? inner([...given], [...read]) : { path: [], given, read }
  if (types.isMap(given)) {
    if (!types.isMap(read) || read.size !== given.size) return { path: [], given, read }
    // A key that is an object has a new identity, so such entries are compared in order.
    if ([...given.keys()].some((key) => typeof key === 'object')) return inner([...given], [...read])
    for (const [key, item] of given) {
      const difference = read.has(key) ? inner(item, read.get(key)) : { path: [], given: item, read: undefined }
      if (difference) return below(String(key), difference)
    }
    return undefined
  }
  return inInstance(given, read, fieldNames, depth + 1)
}

function inInstance(
  given: object,
  read: object,
  fieldNames: ReadonlySet<string>,
  depth: number,
): Difference | undefined {
  const isSameClass = Object.getPrototypeOf(given) === Object.getPrototypeOf(read)
  if (isSameClass && looksDifferent(given, read, depth)) return { path: [], given, read }
  if (hasJson(given)) {
    const json = given.toJSON()
    if (isSameClass && hasJson(read)) return unless(isDeepStrictEqual(json, read.toJSON()), given, read)
    return isPlain(read) ? differenceOf(json, read, fieldNames, depth) : { path: [], given, read }
  }
  if (hasHiddenContent(given)) return unless(isDeepStrictEqual(given, read), given, read)
  if (Array.isArray(read) || (!isPlain(read) && isOpaque(read))) return { path: [], given, read }
  const fields: Fields = { ...given }
  for (const name of fieldNames) if (name in given) fields[name] = (given as Fields)[name]
  return inFields(fields, read as Fields, fieldNames, depth)
}

/** Compares what two instances of a class show of their private state. */
function looksDifferent(given: object, read: object, depth: number): boolean {
  if (types.isTypedArray(given)) return false
  const views = isOpaque(given) && !hasJson(given) ? [String, itemsOf, gettersOf] : [String, itemsOf]
  return views.some((view) => {
    try {
      return differenceOf(view(given), view(read), NO_NAMES, depth) !== undefined
    } catch {
      // The class refuses this view, or the instance is a snapshot without the private state.
      return false
    }
  })
}

function itemsOf(value: object): unknown[] {
  const items: unknown[] = []
  // An iterator can be read only once.
  if (!(Symbol.iterator in value) || 'next' in value) return items
  for (const item of value as Iterable<unknown>) if (items.push(item) === MAX_ITEMS) break
  return items
}

/** Returns the results of the getters, except objects, whose own getters can go on without end. */
function gettersOf(value: object): unknown[] {
  const results: unknown[] = []
  for (let owner = value; !isPlain(owner);) {
    owner = Object.getPrototypeOf(owner) as object
    for (const { get } of Object.values(Object.getOwnPropertyDescriptors(owner))) results.push(get?.call(value))
  }
  return results.filter((result) => Object(result) !== result)
}

function inFields(given: Fields, read: Fields, fieldNames: ReadonlySet<string>, depth: number): Difference | undefined {
  for (const name in given) {
    const field = given[name]
    if (name === 'toJSON' && isStoredAsJson(given)) return differenceOf(jsonOf(given), read, fieldNames, depth)
    // An undefined field is a missing one, and a function is a method.
    if (field === read[name] || field === undefined || typeof field === 'function') continue
    const difference = differenceOf(field, read[name], fieldNames, depth)
    if (difference) return below(name, difference)
  }
  return undefined
}

function hasJson(value: object): value is { toJSON(): unknown } {
  return typeof (value as Fields).toJSON === 'function'
}

function unless(isSame: boolean, given: unknown, read: unknown): Difference | undefined {
  return isSame ? undefined : { path: [], given, read }
}

function below(step: string | number, difference: Difference): Difference {
  difference.path.unshift(step)
  return difference
}

/** Copies a value for a later comparison. Instances that are not stored by their fields are shared. */
export function snapshotOf(value: unknown, copies = new Map<object, unknown>()): unknown {
  if (typeof value !== 'object' || value === null) return value
  if (copies.has(value)) return copies.get(value)
  // A cycle leads back to the original.
  copies.set(value, value)
  const copy = copyOf(value, (item) => snapshotOf(item, copies))
  copies.set(value, copy)
  return copy
}

function copyOf(value: object, inner: (item: unknown) => unknown): object {
  if (Array.isArray(value)) return value.map(inner)
  const fields = () => Object.fromEntries(Object.entries(value).map(([name, field]) => [name, inner(field)]))
  if (isPlain(value)) return fields()
  if (types.isSet(value)) return new Set(Array.from(value, inner))
  if (types.isMap(value)) return new Map(Array.from(value, ([key, item]) => [key, inner(item)]))
  if (isBytes(value)) return Uint8Array.prototype.slice.call(value)
  if (types.isDate(value)) {
    const date = new Date(value)
    copyStoredForms(value, date)
    return date
  }
  return hasJson(value) || hasHiddenContent(value)
    ? value
    : Object.setPrototypeOf(fields(), Object.getPrototypeOf(value))
}
