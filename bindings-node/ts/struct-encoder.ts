/**
 * Encodes ordinary objects as a protobuf `Struct`, with the same bytes as the core. Reading an object's fields through
 * the native module, or as JSON text, costs several times as much.
 */
import { LABEL_NAME } from './label-forms.js'
import { nativeLabelOf } from './stored-forms.js'
import { MAX_BYTES_PER_UNIT, writeUtf8 } from './utf8.js'
import { isPlain } from './values.js'

/** Maximum nesting depth of an HRecord. */
const MAX_DEPTH = 30
/** Size of the buffers that consecutive records share, and the space that must be left for another record. */
const SLAB_BYTES = 64 << 10
const SPARE_BYTES = 8 << 10
/** The number of remembered shapes, and the number of fields up to which a shape is remembered. */
const MAX_SHAPES = 16
const MAX_SHAPE_FIELDS = 256
/** Enough for a value of fixed size, or for an empty object or list. */
const FIXED_BYTES = 9
/** A tag and a length below 128. */
const HEADER_BYTES = 2
/** The result for a value that this encoder leaves to the conversion to JSON. */
const DECLINED = -1

/** The protobuf tags of `Struct`, its entries, `ListValue` and `Value`. */
const enum Tag {
  Entry = 0x0a,
  Name = 0x0a,
  Value = 0x12,
  Item = 0x0a,
  Null = 0x08,
  Number = 0x11,
  Text = 0x1a,
  Bool = 0x20,
  Object = 0x2a,
  List = 0x32,
}

/** The field names of an object, in its own order and in the stored order. */
interface Shape {
  names: string[]
  sorted: string[]
  hasLabelName: boolean
}

/** From the surrogates on, strings and their UTF-8 sort differently. `JSON.rawJSON` makes objects with that name. */
const UNUSUAL_NAME = /[\ud800-\uffff]|^rawJSON$|^$/

/** Its methods write at the offset `at`, and return the offset after their output or `DECLINED`. */
class StructEncoder {
  #bytes = Buffer.allocUnsafeSlow(SLAB_BYTES)
  #buffer = this.#bytes.buffer
  #view = new DataView(this.#buffer)
  /** Start of the current record. Earlier bytes belong to records that were returned. */
  #start = 0
  #isBusy = false
  /** Whether the objects in the form of a label are meant as such. */
  #hasLabels = false
  #shapes: Shape[] = []
  #misses = 0

  encode(object: Record<string, unknown>, hasLabels: boolean): Uint8Array | undefined {
    // A getter can append another record.
    if (this.#isBusy) return undefined
    this.#isBusy = true
    this.#hasLabels = hasLabels
    let encoded: Uint8Array | undefined
    try {
      const end = 'toJSON' in object ? DECLINED : this.#fields(this.#start, object, 1)
      if (end !== DECLINED) {
        encoded = new Uint8Array(this.#buffer, this.#start, end - this.#start)
        this.#start = end
      }
    } catch {
      // The conversion to JSON meets the same exception, and reports it.
    }
    this.#isBusy = false
    // Do not keep a large buffer because of a single large record.
    if (this.#start > this.#bytes.length - SPARE_BYTES || this.#bytes.length > 16 * SLAB_BYTES) {
      this.#allocate(SLAB_BYTES)
      this.#start = 0
    }
    return encoded
  }

  #fields(at: number, object: Record<string, unknown>, depth: number, isLabel = false): number {
    const shape = this.#shapeOf(Object.keys(object))
    if (shape === undefined || depth > MAX_DEPTH) return DECLINED
    if (shape.hasLabelName && !isLabel && !this.#hasLabels) return DECLINED
    const names = shape.sorted
    for (let index = 0; index < names.length; index += 1) {
      const name = names[index]!
      const value = object[name]
      if (value === undefined) continue
      const named = this.#text(at + HEADER_BYTES, Tag.Name, name)
      const end = this.#value(named + HEADER_BYTES, value, depth)
      if (end === DECLINED) return DECLINED
      at = this.#frame(at, Tag.Entry, this.#frame(named, Tag.Value, end))
    }
    return at
  }

  #value(at: number, value: unknown, depth: number): number {
    if (typeof value === 'string') return value.isWellFormed() ? this.#text(at, Tag.Text, value) : DECLINED
    const bytes = this.#reserve(at + FIXED_BYTES)
    if (typeof value === 'number') {
      if (!Number.isFinite(value)) return DECLINED
      bytes[at] = Tag.Number
      // As in JSON, -0 becomes 0.
      this.#view.setFloat64(at + 1, value + 0, true)
      return at + 9
    }
    if (typeof value === 'boolean' || value === null || value === undefined) {
      bytes[at] = typeof value === 'boolean' ? Tag.Bool : Tag.Null
      bytes[at + 1] = value === true ? 1 : 0
      return at + 2
    }
    return typeof value === 'object' ? this.#nested(at, value, depth + 1) : DECLINED
  }

  #nested(at: number, value: object, depth: number, isLabel = false): number {
    if ('toJSON' in value) {
      const label = nativeLabelOf(value)
      return typeof label === 'object' ? this.#nested(at, label, depth, true) : DECLINED
    }
    const isList = Array.isArray(value)
    let end = DECLINED
    if (isList) end = this.#items(at + HEADER_BYTES, value, depth)
    else if (isPlain(value)) end = this.#fields(at + HEADER_BYTES, value, depth, isLabel)
    return end === DECLINED ? DECLINED : this.#frame(at, isList ? Tag.List : Tag.Object, end)
  }

  #items(at: number, items: unknown[], depth: number): number {
    if (depth > MAX_DEPTH) return DECLINED
    for (let index = 0, { length } = items; index < length; index += 1) {
      const end = this.#value(at + HEADER_BYTES, items[index], depth)
      if (end === DECLINED) return DECLINED
      at = this.#frame(at, Tag.Item, end)
    }
    return at
  }

  #text(at: number, tag: Tag, text: string): number {
    const bytes = this.#reserve(at + HEADER_BYTES + text.length * MAX_BYTES_PER_UNIT)
    return this.#frame(at, tag, writeUtf8(bytes, at + HEADER_BYTES, text))
  }

  /** Writes the tag and length of a field whose content lies between `at + HEADER_BYTES` and `end`. */
  #frame(at: number, tag: Tag, end: number): number {
    const bytes = this.#bytes
    const length = end - at - HEADER_BYTES
    bytes[at] = tag
    bytes[at + 1] = length
    return length < 0x80 ? end : this.#widen(at + 1, length, end)
  }

  /** Writes a length of several bytes, and moves the content behind it. */
  #widen(at: number, length: number, end: number): number {
    const more = Math.floor((31 - Math.clz32(length)) / 7)
    const bytes = this.#reserve(end + more)
    bytes.copyWithin(at + 1 + more, at + 1, end)
    for (; length >= 0x80; length >>>= 7) bytes[at++] = length | 0x80
    bytes[at] = length
    return end + more
  }

  /** Returns the buffer, which has at least `size` bytes. The current record keeps its offsets. */
  #reserve(size: number): Buffer {
    const bytes = this.#bytes
    if (size > bytes.length) bytes.copy(this.#allocate(size + bytes.length), this.#start, this.#start)
    return this.#bytes
  }

  #allocate(size: number): Buffer {
    this.#bytes = Buffer.allocUnsafeSlow(size)
    this.#buffer = this.#bytes.buffer
    this.#view = new DataView(this.#buffer)
    return this.#bytes
  }

  /** Returns `undefined` if a name is unusual. */
  #shapeOf(names: string[]): Shape | undefined {
    for (const shape of this.#shapes) if (isSame(shape.names, names)) return shape
    if (names.some((name) => UNUSUAL_NAME.test(name))) return undefined
    const shape = { names, sorted: [...names].sort(), hasLabelName: names.some((name) => LABEL_NAME.test(name)) }
    if (names.length <= MAX_SHAPE_FIELDS) this.#shapes[this.#misses++ % MAX_SHAPES] = shape
    return shape
  }
}

function isSame(one: string[], other: string[]): boolean {
  if (one.length !== other.length) return false
  for (let index = 0; index < one.length; index += 1) if (one[index] !== other[index]) return false
  return true
}

const encoder = new StructEncoder()

/**
 * Encodes an object of JSON values and dates. Returns `undefined` if anything in it must be converted or refused, which
 * `hrecordJson` and the core do. Times, decimals and bytes get their type labels. With `hasLabels`, the object
 * is a result of `withLabels`.
 */
export function encodeStruct(object: Record<string, unknown>, hasLabels = false): Uint8Array | undefined {
  return encoder.encode(object, hasLabels)
}
