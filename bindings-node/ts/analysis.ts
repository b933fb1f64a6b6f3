/** The analysis of a Standard Schema, which the standard itself does not describe. */
import { ANY, deferred, object, type Shape } from './shapes.js'

/** Beyond this many parts, the rest is analysed on demand. A schema's getters can create parts without end. */
const MAX_PARTS = 1000

/** Returns the shape of one part of a library's schema, or `undefined` for a part that it does not know. */
export type Describer = (schema: never, analysis: Analysis) => Shape | undefined

export class Analysis {
  readonly shape: Shape
  /** Whether validation runs no code of the application. It then neither waits nor changes its input. */
  isPure = true
  /** Whether a part may convert in both directions. */
  mayEncode = false
  /** The names of all declared fields, at any depth. */
  readonly fieldNames = new Set<string>()
  readonly #describe: Describer
  readonly #parts = new Map<unknown, Shape>()

  constructor(schema: unknown, describe: Describer) {
    this.#describe = describe
    this.shape = this.of(schema)
  }

  /** Returns the shape of a part. */
  of(schema: unknown): Shape {
    const known = this.#parts.get(schema)
    if (known !== undefined) return known
    return this.#parts.size < MAX_PARTS ? this.#add(schema) : this.later(() => schema)
  }

  /** Returns the shape of a part that cannot be analysed yet. */
  later(get: () => unknown): Shape {
    this.isPure = false
    this.mayEncode = true
    return deferred(() => {
      const schema = get()
      return this.#parts.get(schema) ?? this.#add(schema)
    })
  }

  /** Returns the shapes of several parts. */
  all(schemas: Iterable<unknown>): Shape[] {
    return Array.from(schemas, (schema) => this.of(schema))
  }

  /** Returns the shape of an object with these fields, and with the part `rest` for other fields. */
  object(fields: object, rest?: unknown): Shape {
    for (const name of Object.keys(fields)) this.fieldNames.add(name)
    const shapes = new Map(Object.entries(fields).map(([name, schema]) => [name, this.of(schema)]))
    return object(shapes, rest === undefined ? undefined : this.of(rest))
  }

  #add(schema: unknown): Shape {
    // A recursive schema meets this entry.
    this.#parts.set(
      schema,
      deferred(() => this.#parts.get(schema)!),
    )
    let shape: Shape | undefined
    try {
      shape = this.#describe(schema as never, this)
    } catch {
      // Another version of the library. Reading back still checks every append.
    }
    if (shape === undefined) this.isPure = false
    this.#parts.set(schema, shape ?? ANY)
    return shape ?? ANY
  }
}
