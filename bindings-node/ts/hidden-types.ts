/**
 * Converts stored values for types that stand behind the application's code, as in `z.preprocess`.
 *
 * That code may expect the native value and convert it itself. So it gets that first, and only the fields that the
 * schema then refuses are converted for a second validation.
 */
import { Analysis, type Describer } from './analysis.js'
import { mapFields, mapItems } from './labels.js'
import { pathOf, type Issue, type Path } from './standard-schema.js'
import { isPlain } from './values.js'

export class HiddenTypes {
  readonly #analyse: () => Analysis
  #analysis: Analysis | undefined

  constructor(schema: unknown, describe: Describer) {
    this.#analyse = () => new Analysis(schema, describe, 'retry')
  }

  /** Calls `retry` with a copy of `input` in which the refused fields are converted, or with `input` if none can be. */
  convert<T>(
    stored: unknown,
    input: unknown,
    issues: readonly Issue[],
    retry: (input: unknown) => T,
  ): T | Promise<Awaited<T>> {
    if (this.#analysis?.hasChoices !== false) this.#analysis = this.#analyse()
    const { shape, pending } = this.#analysis
    const read = (): unknown => {
      const converted = shape.read(stored)
      if (pending.length > 0) return Promise.all(pending.splice(0)).then(read)
      return retry(replaced(input, converted, issues.filter(isAboutType).map(pathOf)))
    }
    return read() as T | Promise<Awaited<T>>
  }
}

/** A limit applies only to a value of the right type. zod's issues have a `code`, and valibot's a `kind`. */
function isAboutType(issue: Issue): boolean {
  const { code, kind } = issue as { code?: string; kind?: string }
  return kind !== 'validation' && code !== 'too_big' && code !== 'too_small'
}

/** Returns `input` with the values that `converted` has at these paths. */
function replaced(input: unknown, converted: unknown, paths: readonly Path[]): unknown {
  if (paths.some((path) => path.length === 0)) return converted
  const below = new Map<string, Path[]>()
  for (const [step, ...rest] of paths) {
    if (!below.has(String(step))) below.set(String(step), [])
    below.get(String(step))!.push(rest)
  }
  const replace = (part: unknown, step: string | number) => {
    const rest = below.get(String(step))
    return rest ? replaced(part, Reflect.get(converted as object, step), rest) : part
  }
  if (Array.isArray(input) && Array.isArray(converted)) return mapItems(input, replace)
  return isPlain(input) && isPlain(converted) ? mapFields(input, replace) : input
}
