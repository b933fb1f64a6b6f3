/** Creates the objects of received HRecords from the values that `src/objects.rs` has decoded. */
import type { NativeObjects } from './native.js'

/** The type of a value, as in `src/objects.rs`. */
const enum Type {
  Null,
  Bool,
  Number,
  Text,
  List,
  Object,
  Json,
}

/** The HRecords of one batch. */
export class BatchObjects {
  readonly #starts: Uint32Array
  readonly #values: Float64Array
  /** The texts and shapes as JSON, until the first object is created. */
  #tables: string | undefined
  #texts: string[] = []
  #shapes: string[][] = []
  /** An object for each shape. Its copies get all fields at once, and as own properties whatever their names. */
  #templates: (object | undefined)[] = []
  #next = 0

  constructor({ starts, values, tables }: NativeObjects) {
    this.#starts = starts
    this.#values = values
    this.#tables = tables
  }

  /** Whether the record at `index` is an HRecord. */
  has(index: number): boolean {
    return this.#starts[index] !== 0
  }

  /** Returns a new object for the HRecord at `index`. */
  create(index: number): unknown {
    if (this.#tables !== undefined) {
      ;[this.#texts, this.#shapes] = JSON.parse(this.#tables) as [string[], string[][]]
      this.#templates = this.#shapes.map(() => undefined)
      this.#tables = undefined
    }
    this.#next = this.#starts[index]!
    return this.#value()
  }

  #value(): unknown {
    const type = (this.#values[this.#next]! | 0) as Type
    const operand = this.#values[this.#next + 1]!
    this.#next += 2
    switch (type) {
      case Type.Null:
        return null
      case Type.Bool:
        return operand === 1
      case Type.Number:
        return operand
      case Type.Text:
        return this.#texts[operand]
      case Type.List:
        return this.#list(operand)
      case Type.Object:
        return this.#object(operand)
      case Type.Json:
        return JSON.parse(this.#texts[operand]!)
    }
  }

  #list(length: number): unknown[] {
    const list: unknown[] = []
    while (list.length < length) list.push(this.#value())
    return list
  }

  #object(shape: number): object {
    const names = this.#shapes[shape]!
    const object: Record<string, unknown> = { ...(this.#templates[shape] ??= templateOf(names)) }
    for (let field = 0; field < names.length; field += 1) object[names[field]!] = this.#value()
    return object
  }
}

function templateOf(names: string[]): object {
  return Object.fromEntries(names.map((name) => [name, null]))
}
