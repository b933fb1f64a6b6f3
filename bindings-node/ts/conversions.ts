/** Tells the conversions that a schema means, such as `trim`, from those that would corrupt a value. */
import { types } from 'node:util'

import { differenceOf, type Difference } from './equality.js'
import { pathOf, type Path, type Validation } from './standard-schema.js'
import { describe, hasHiddenContent, isPlain } from './values.js'

type Fields = Record<string, unknown>

/** A part of a value that is read back differently. */
export interface Conversion extends Difference {
  /** Whether it is a getter of a class, which is never stored. */
  isGetter: boolean
}

/** Yields the innermost parts that differ. `fieldNames` has the names that the schema declares. */
export function* conversionsIn(
  given: unknown,
  read: unknown,
  fieldNames: ReadonlySet<string>,
  path: Path = [],
): Generator<Conversion> {
  if (differenceOf(given, read, fieldNames) === undefined) return
  const steps = stepsOf(given, read)
  if (steps === undefined) return yield { path, given, read, isGetter: false }
  for (const step of steps) {
    const part = partOf(given, step)
    if (part === undefined || typeof part === 'function') continue
    yield* conversionsIn(part, partOf(read, step), fieldNames, [...path, step])
  }
  if (!hasFields(given) || isPlain(given)) return
  for (const name of fieldNames) {
    const lost = !steps.includes(name) && differenceOf({ [name]: partOf(given, name) }, { [name]: partOf(read, name) })
    if (lost) yield { ...lost, path: [...path, name], isGetter: true }
  }
}

/** Returns a conversion that the schema would repeat. `again` is the result of another round trip of `read`. */
export function repeatedOf(
  conversions: Conversion[],
  given: unknown,
  read: unknown,
  again: Validation<unknown>,
): Conversion | undefined {
  if (!again.issues) {
    return conversions.find((each) => erasesNumber(each) || differenceOf(each.read, partAt(again.value, each.path)))
  }
  // If the output type is no valid input, the value had the input type, and is converted only once.
  const paths = again.issues
    .map(pathOf)
    .flatMap((path) => (path.length > 0 ? [path] : conversions.map((each) => each.path)))
  return paths.some((path) => changesType(given, read, path))
    ? undefined
    : (conversions.find(({ path }) => String(path) === String(paths[0])) ?? conversions[0])
}

/** Whether `other` differs from `read` in a type, or in a part in which `again` does not. */
export function differsBeyond(read: unknown, other: unknown, again: unknown): boolean {
  const names = new Set<string>()
  const differences = [...conversionsIn(read, other, names), ...conversionsIn(other, read, names)]
  return differences.some(
    ({ path }) => changesType(read, other, path) || !differenceOf(partAt(read, path), partAt(again, path)),
  )
}

/** Whether a part of a value is read back with another type. */
export function changesType(given: unknown, read: unknown, path: Path): boolean {
  return describe(partAt(given, path)) !== describe(partAt(read, path))
}

/** A repeated integer division ends at zero, where it stays. A negative number is more likely clamped. */
function erasesNumber({ given, read }: Difference): boolean {
  return (read === 0 || read === 0n) && typeof given === typeof read && Number(given) >= 1
}

/** Returns the steps to the parts of a value, or `undefined` if the two are compared as a whole. */
function stepsOf(given: unknown, read: unknown): Path | undefined {
  if (Array.isArray(given)) return Array.isArray(read) && read.length === given.length ? [...given.keys()] : undefined
  return hasFields(given) && isPlain(read) ? Object.keys(given) : undefined
}

export function hasFields(value: unknown): value is object {
  if (typeof value !== 'object' || value === null || Array.isArray(value)) return false
  return isPlain(value) || !('toJSON' in value || hasHiddenContent(value))
}

function partAt(value: unknown, path: Path): unknown {
  return path.reduce(partOf, value)
}

function partOf(value: unknown, step: string | number): unknown {
  if (types.isSet(value)) return [...value][step as number]
  return types.isMap(value) ? value.get(step) : (value as Fields | null | undefined)?.[step]
}
