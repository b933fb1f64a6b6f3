/** The interface of [Standard Schema](https://standardschema.dev). */
import { types } from 'node:util'

/** The number of a validator's issues that an error message names. */
const MAX_ISSUES = 5

/** A validator that implements [Standard Schema](https://standardschema.dev), such as one of zod, valibot or ArkType. */
export interface StandardSchema<T> {
  /** The standard's properties. */
  readonly '~standard': {
    readonly validate: (value: unknown) => Validation<T> | Promise<Validation<T>>
  }
}

export type Validation<T> = { readonly value: T; readonly issues?: undefined } | { readonly issues: readonly Issue[] }

export interface Issue {
  readonly message: string
  readonly path?: readonly (PropertyKey | { readonly key: PropertyKey })[] | undefined
}

/** The names and indexes that lead to a field. */
export type Path = (string | number)[]

export function textOfPath(path: Path): string {
  return path.map((step, index) => (typeof step === 'number' ? `[${step}]` : index > 0 ? `.${step}` : step)).join('')
}

export function pathOf({ path = [] }: Issue): Path {
  // ArkType's paths are of a subclass of `Array`.
  return Array.from(path, (step) => {
    if (typeof step !== 'object') return stepOf(step)
    // valibot gives an item of a set no key.
    const { key, input, value } = step as { key: unknown; input?: unknown; value?: unknown }
    return types.isSet(input) ? [...input].indexOf(value) : stepOf(key)
  })
}

/** Yup writes an index as a string. */
function stepOf(key: unknown): string | number {
  return /^(0|[1-9]\d{0,8})$/.test(String(key)) ? Number(key) : String(key)
}

/** Returns the first issues as a part of an error message. */
export function textOfIssues(issues: readonly Issue[]): string {
  const named = issues.slice(0, MAX_ISSUES).map((issue) => {
    const { message } = issue
    const field = textOfPath(pathOf(issue))
    return field === '' ? message : `field "${field}": ${message}`
  })
  if (issues.length > MAX_ISSUES) named.push(`${issues.length - MAX_ISSUES} more issues`)
  return named.join('; ')
}
