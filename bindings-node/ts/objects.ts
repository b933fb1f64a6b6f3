/** Creates the objects of received HRecords from the values that `src/objects.rs` has decoded. */
import { nativeRecordOf } from './labels.js'
import type { NativeObjects } from './native.js'
import { parseDate } from './stored-forms.js'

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
  #start = 0
  #next = 0
  /** Whether type labels become native values. */
  readonly #convertsLabels: boolean
  /** Whether the current record needs a second pass for native values. */
  #mayHaveLabel = false

  constructor({ starts, values, tables }: NativeObjects, convertsLabels: boolean) {
    this.#convertsLabels = convertsLabels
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
    this.#start = this.#next = this.#starts[index]!
    this.#mayHaveLabel = false
    const stored = this.#value()
    return this.#mayHaveLabel ? nativeRecordOf(stored) : stored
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
        this.#mayHaveLabel = this.#convertsLabels && this.#texts[operand]!.includes('{"$')
        return JSON.parse(this.#texts[operand]!)
    }
  }

  /** Takes the next value if it is the text of a time in UTC. This most common label thus needs no second pass. */
  #time(): Date | undefined {
    const text = this.#values[this.#next] === Type.Text ? this.#texts[this.#values[this.#next + 1]!] : undefined
    const time = text?.endsWith('Z') ? parseDate(text) : undefined
    if (time !== undefined) this.#next += 2
    return time
  }

  #list(length: number): unknown[] {
    const list: unknown[] = []
    while (list.length < length) list.push(this.#value())
    return list
  }

  #object(shape: number): object {
    const names = this.#shapes[shape]!
    // A whole record is never a label.
    if (this.#convertsLabels && names.length === 1 && names[0]!.startsWith('$') && this.#next > this.#start + 2) {
      const time = names[0] === '$timestamp' ? this.#time() : undefined
      if (time !== undefined) return time
      this.#mayHaveLabel = true
    }
    const object: Record<string, unknown> = { ...(this.#templates[shape] ??= templateOf(names)) }
    for (let field = 0; field < names.length; field += 1) object[names[field]!] = this.#value()
    return object
  }
}

function templateOf(names: string[]): object {
  return Object.fromEntries(names.map((name) => [name, null]))
}
