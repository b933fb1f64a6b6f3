/** Gives a value the fields that its schema reads: it adds the defaults, and removes what the schema drops. */
import { types } from 'node:util'

import { hasFields } from './conversions.js'
import { mapItems } from './labels.js'
import type { Path } from './standard-schema.js'
import { isPlain, isStoredAsJson, jsonOf } from './values.js'

type Revise = (given: unknown, read: unknown, step: string | number) => unknown

/** Returns `given` with the missing fields that `read` has and `adds` accepts. Returns `given` itself if there are none. */
export function withDefaults(given: unknown, read: unknown, adds: (path: Path) => boolean, path: Path = []): unknown {
  if (given === undefined) return read !== undefined && adds(path) ? read : given
  return revised(given, read, (part, readPart, step) => withDefaults(part, readPart, adds, [...path, step]))
}

/** Returns `given` without the fields that `read` lacks and `drops` accepts. `path` leads to the field's object. */
export function withoutDropped(
  given: unknown,
  read: unknown,
  drops: (name: string, path: Path) => boolean | undefined,
  path: Path = [],
): unknown {
  return revised(given, read, (part, readPart, step) => {
    // A function is a method.
    const isDropped = readPart === undefined && typeof step === 'string' && typeof part !== 'function'
    return isDropped && drops(step, path) ? undefined : withoutDropped(part, readPart, drops, [...path, step])
  })
}

/** Revises each part that `read` does not share. Returns `given` itself if none changes. */
function revised(given: unknown, read: unknown, revise: Revise): unknown {
  if (given === read || typeof given !== 'object') return given
  const inner: Revise = (part, readPart, step) => (part === readPart ? part : revise(part, readPart, step))
  if (isPlain(read) && isStoredAsJson(given)) {
    const json = jsonOf(given)
    const changed = revised(json, read, revise)
    return changed === json ? given : changed
  }
  if (isPlain(read) && hasFields(given)) {
    let copy: Record<string, unknown> | undefined
    for (const name in { ...given, ...read }) {
      const field: unknown = Reflect.get(given, name)
      const changed = inner(field, read[name], name)
      if (changed !== field) (copy ??= { ...given })[name] = changed
    }
    return copy ?? given
  }
  if (Array.isArray(given) && Array.isArray(read) && given.length === read.length) {
    return mapItems(given, (item, index) => inner(item, read[index], index))
  }
  if (types.isSet(given) && types.isSet(read)) {
    const items = [...given]
    const changed = revised(items, [...read], revise) as unknown[]
    return changed === items ? given : new Set(changed)
  }
  if (types.isMap(given) && types.isMap(read)) {
    const changed = Array.from(given, ([key, item]) => [key, inner(item, read.get(key), String(key))] as const)
    return changed.every(([key, item]) => item === given.get(key)) ? given : new Map(changed)
  }
  return given
}
