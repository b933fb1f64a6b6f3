/** The analysis of a Standard Schema, which the standard itself does not describe. */
import { types } from 'node:util'

import { nativeOf } from './labels.js'
import { ANY, convertingAbsence, deferred, object, orEmpty, union, type Shape } from './shapes.js'

/** Beyond this many parts, the rest is analysed on demand. A schema's getters can create parts without end. */
const MAX_PARTS = 1000

/** Returns the shape of one part of a library's schema, or `undefined` for a part that it does not know. */
export type Describer = (schema: never, analysis: Analysis) => Shape | undefined

/**
 * An `append` checks its record by the schema's own rules. A `read` also takes the forms of other writers for an
 * absent field. A `retry` converts values for the hidden types.
 */
export type Purpose = 'append' | 'read' | 'retry'

export class Analysis {
  readonly shape: Shape
  /** Whether validation runs no code of the application. It then neither waits nor changes its input. */
  isPure = true
  /** Whether a part may convert in both directions. */
  mayEncode = false
  /** Whether a part calls a function that may return a promise. */
  mayReject = false
  /** Whether some parts are analysed only on demand. */
  hasDeferredParts = false
  /** Whether the application's code stands between the stored value and the type of a part. */
  hasHiddenTypes = false
  /** Whether the shape remembers values that it has read, so that it serves only one record. */
  hasChoices = false
  /** Whether a part has a default. */
  hasDefaults = false
  /** Whether a union has several members that are objects, and no discriminator. */
  hasUntaggedUnion = false
  /** The parts that `shape.read` has had to skip. Read again when they have resolved. */
  readonly pending: Promise<unknown>[] = []
  /** The names of all declared fields, at any depth. */
  readonly fieldNames = new Set<string>()
  readonly #describe: Describer
  readonly #purpose: Purpose
  readonly #parts = new Map<unknown, Shape>()

  constructor(schema: unknown, describe: Describer, purpose: Purpose) {
    this.#purpose = purpose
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
    this.mayEncode = this.mayReject = this.hasDeferredParts = true
    return deferred(() => {
      const schema = get()
      return this.#parts.get(schema) ?? this.#add(schema)
    })
  }

  /** Returns the shape of a part that takes any value, and passes it or another one to `schema`. */
  before(schema: unknown): Shape {
    const shape = this.of(schema)
    if (shape !== ANY) this.hasHiddenTypes = true
    return this.#purpose === 'retry' ? shape : ANY
  }

  /** Returns the shape of a part that is chosen by its input, possibly asynchronously. */
  chosen(choose: (input: unknown) => unknown): Shape {
    this.isPure = false
    this.hasHiddenTypes = this.hasChoices = true
    if (this.#purpose !== 'retry') return ANY
    const shapes = new Map<unknown, Shape>()
    const shapeFor = (stored: unknown) => {
      if (!shapes.has(stored)) {
        const schema = choose(nativeOf(stored))
        const keep = (schema: unknown) => shapes.set(stored, this.of(schema))
        // The validation reports the exception.
        if (types.isPromise(schema)) this.pending.push(schema.then(keep, () => undefined))
        shapes.set(stored, types.isPromise(schema) ? ANY : this.of(schema))
      }
      return shapes.get(stored)!
    }
    return { fit: (stored) => shapeFor(stored).fit(stored), read: (stored) => shapeFor(stored).read(stored) }
  }

  /** Returns the shapes of several parts. */
  all(schemas: Iterable<unknown>): Shape[] {
    return Array.from(schemas, (schema) => this.of(schema))
  }

  /** Returns the shape of an object with these fields, and with the part `rest` for other fields. */
  object(fields: object, rest?: unknown): Shape {
    for (const name of Object.keys(fields)) this.fieldNames.add(name)
    const shapes = new Map(Object.entries(fields).map(([name, schema]) => [name, this.of(schema)]))
    const shape = object(shapes, rest === undefined ? undefined : this.of(rest))
    return this.#purpose === 'read' ? convertingAbsence(shape, shapes) : shape
  }

  /** Returns the shape of a part that replaces a missing value. */
  withDefault(shape: Shape): Shape {
    this.hasDefaults = true
    return { ...orEmpty(shape, undefined), hasDefault: true }
  }

  /** Returns the shape of a union of these parts. */
  union(schemas: readonly unknown[], hasDiscriminator: boolean): Shape {
    const members = this.all(schemas)
    const objects = members.filter((member) => member.fields !== undefined || !member.keepsPrimitives)
    if (!hasDiscriminator && objects.length > 1) this.hasUntaggedUnion = true
    return union(members)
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
    if (shape === undefined) [this.isPure, this.mayReject] = [false, true]
    this.#parts.set(schema, shape ?? ANY)
    return shape ?? ANY
  }
}
