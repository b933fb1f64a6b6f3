/** The interface of [Standard Schema](https://standardschema.dev). */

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

/** Returns the first issues as a part of an error message. */
export function textOfIssues(issues: readonly Issue[]): string {
  const named = issues.slice(0, MAX_ISSUES).map(({ message, path = [] }) => {
    const field = path.map((step) => String(typeof step === 'object' ? step.key : step)).join('.')
    return field === '' ? message : `field "${field}": ${message}`
  })
  if (issues.length > MAX_ISSUES) named.push(`${issues.length - MAX_ISSUES} more issues`)
  return named.join('; ')
}
