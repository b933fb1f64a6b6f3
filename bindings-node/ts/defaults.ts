/** Finds the fields that a schema adds to a value when it reads it. */
import { types } from 'node:util'

import { hasFields } from './conversions.js'
import { mapItems } from './labels.js'
import type { Path } from './standard-schema.js'
import { isPlain } from './values.js'

/** Returns `given` with the missing fields that `read` has and `adds` accepts. Returns `given` itself if there are none. */
export function withDefaults(given: unknown, read: unknown, adds: (path: Path) => boolean, path: Path = []): unknown {
  if (given === undefined) return read !== undefined && adds(path) ? read : given
  if (given === read || typeof given !== 'object') return given
  const inner = (part: unknown, readPart: unknown, step: string | number) =>
    part === readPart ? part : withDefaults(part, readPart, adds, [...path, step])
  if (isPlain(read) && hasFields(given)) {
    let copy: object | undefined
    for (const name in read) {
      const field: unknown = Reflect.get(given, name)
      const filled = inner(field, read[name], name)
      if (filled !== field) copy = { ...(copy ?? given), [name]: filled }
    }
    return copy ?? given
  }
  if (Array.isArray(given) && Array.isArray(read) && given.length === read.length) {
    return mapItems(given, (item, index) => inner(item, read[index], index))
  }
  if (types.isSet(given) && types.isSet(read)) {
    const items = [...given]
    const filled = withDefaults(items, [...read], adds, path) as unknown[]
    return filled === items ? given : new Set(filled)
  }
  if (types.isMap(given) && types.isMap(read)) {
    const filled = Array.from(given, ([key, item]) => [key, inner(item, read.get(key), String(key))] as const)
    return filled.every(([key, item]) => item === given.get(key)) ? given : new Map(filled)
  }
  return given
}
