/**
 * Encodes ordinary objects as a protobuf `Struct`, with the same bytes as the core. Reading an object's fields through
 * the native module, or as JSON text, costs several times as much.
 */
import { types } from 'node:util'

import { exactTextOf, nativeLabelOf } from './stored-forms.js'
import { MAX_BYTES_PER_UNIT, writeUtf8 } from './utf8.js'
import { isPlain } from './values.js'

/** Maximum nesting depth of an HRecord. */
const MAX_DEPTH = 30
/** Size of the buffers that consecutive records share. */
const SLAB_BYTES = 64 << 10
/** The number of remembered shapes, and the number of fields up to which a shape is remembered. */
const MAX_SHAPES = 16
const MAX_SHAPE_FIELDS = 256
/** Enough for the tags and lengths of a field, and a value of fixed size. */
const FRAMING_BYTES = 16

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
}

/** From the surrogates on, strings and their UTF-8 sort differently. `JSON.rawJSON` makes objects with that name. */
const UNUSUAL_NAME = /[\ud800-\uffff]|^rawJSON$|^$/

class StructEncoder {
  #bytes = Buffer.allocUnsafeSlow(0)
  #buffer = this.#bytes.buffer
  #view = new DataView(this.#buffer)
  /** Start of the current record. Earlier bytes belong to records that were returned. */
  #start = 0
  #end = 0
  #isBusy = false
  #shapes: Shape[] = []
  #misses = 0
  #isNative = false

  encode(object: Record<string, unknown>, isNative: boolean): Uint8Array | undefined {
    // A getter can append another record.
    if (this.#isBusy) return undefined
    this.#isBusy = true
    this.#isNative = isNative
    let encoded: Uint8Array | undefined
    try {
      if (!('toJSON' in object) && this.#fields(object, 1)) {
        encoded = new Uint8Array(this.#buffer, this.#start, this.#end - this.#start)
        this.#start = this.#end
      }
    } catch {
      // The conversion to JSON meets the same exception, and reports it.
    }
    this.#end = this.#start
    this.#isBusy = false
    // Do not keep a large buffer because of a single large record.
    if (this.#bytes.length > 16 * SLAB_BYTES) this.#move(0)
    return encoded
  }

  #fields(object: Record<string, unknown>, depth: number): boolean {
    const names = this.#sorted(Object.keys(object))
    if (names === undefined || depth > MAX_DEPTH) return false
    for (let index = 0; index < names.length; index += 1) {
      const name = names[index]!
      const value = object[name]
      if (value === undefined) continue
      const entry = this.#open(Tag.Entry)
      this.#text(Tag.Name, name)
      if (!this.#value(Tag.Value, value, depth)) return false
      this.#close(entry)
    }
    return true
  }

  #value(tag: Tag, value: unknown, depth: number): boolean {
    const opened = this.#open(tag)
    if (typeof value === 'string') {
      if (!value.isWellFormed()) return false
      this.#text(Tag.Text, value)
    } else if (typeof value === 'number') {
      if (!Number.isFinite(value)) return false
      this.#bytes[this.#end] = Tag.Number
      // As in JSON, -0 becomes 0.
      this.#view.setFloat64(this.#end + 1, value + 0, true)
      this.#end += 9
    } else if (typeof value === 'boolean' || value === null || value === undefined) {
      this.#bytes[this.#end] = typeof value === 'boolean' ? Tag.Bool : Tag.Null
      this.#bytes[this.#end + 1] = value === true ? 1 : 0
      this.#end += 2
    } else if (typeof value !== 'object' || !this.#nested(value, depth + 1)) {
      return false
    }
    this.#close(opened)
    return true
  }

  #nested(value: object, depth: number): boolean {
    if ('toJSON' in value) {
      const label = this.#isNative ? nativeLabelOf(value) : undefined
      if (label !== undefined) return typeof label === 'object' && this.#nested(label, depth)
      const text: unknown =
        types.isDate(value) && value.toJSON === Date.prototype.toJSON && (exactTextOf(value) ?? value.toJSON())
      if (typeof text !== 'string' || !text.isWellFormed()) return false
      this.#text(Tag.Text, text)
      return true
    }
    const isList = Array.isArray(value)
    const opened = this.#open(isList ? Tag.List : Tag.Object)
    if (!(isList ? this.#items(value, depth) : isPlain(value) && this.#fields(value, depth))) return false
    this.#close(opened)
    return true
  }

  #items(items: unknown[], depth: number): boolean {
    if (depth > MAX_DEPTH) return false
    for (let index = 0, { length } = items; index < length; index += 1) {
      if (!this.#value(Tag.Item, items[index], depth)) return false
    }
    return true
  }

  #text(tag: Tag, text: string): void {
    const opened = this.#open(tag)
    this.#reserve(text.length * MAX_BYTES_PER_UNIT)
    this.#end = writeUtf8(this.#bytes, this.#end, text)
    this.#close(opened)
  }

  /** Begins a length-delimited field. Returns the offset of its content in the record. */
  #open(tag: Tag): number {
    this.#reserve(FRAMING_BYTES)
    this.#bytes[this.#end] = tag
    this.#end += 2
    return this.#end - this.#start
  }

  /** Writes the length of a field. `#open` has left one byte for it. */
  #close(opened: number): void {
    const length = this.#end - this.#start - opened
    if (length < 0x80) this.#bytes[this.#start + opened - 1] = length
    else this.#closeLong(opened, length)
  }

  #closeLong(opened: number, length: number): void {
    const more = Math.floor((31 - Math.clz32(length)) / 7)
    this.#reserve(more)
    let at = this.#start + opened - 1
    this.#bytes.copyWithin(at + 1 + more, at + 1, this.#end)
    this.#end += more
    for (; length >= 0x80; length >>>= 7) this.#bytes[at++] = length | 0x80
    this.#bytes[at] = length
  }

  #reserve(more: number): void {
    if (this.#end + more > this.#bytes.length) this.#move(more)
  }

  /** Moves the current record to a new buffer. */
  #move(more: number): void {
    const length = this.#end - this.#start
    const bytes = Buffer.allocUnsafeSlow(Math.max(SLAB_BYTES, 2 * length + more))
    this.#bytes.copy(bytes, 0, this.#start, this.#end)
    this.#bytes = bytes
    this.#buffer = bytes.buffer
    this.#view = new DataView(bytes.buffer)
    this.#start = 0
    this.#end = length
  }

  /** Returns the names in the stored order, unless one is unusual. */
  #sorted(names: string[]): string[] | undefined {
    for (const shape of this.#shapes) if (isSame(shape.names, names)) return shape.sorted
    if (names.some((name) => UNUSUAL_NAME.test(name))) return undefined
    const sorted = [...names].sort()
    if (names.length <= MAX_SHAPE_FIELDS) this.#shapes[this.#misses++ % MAX_SHAPES] = { names, sorted }
    return sorted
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
 * `hrecordJson` and the core do. With `isNative`, times, decimals and bytes get their type labels.
 */
export function encodeStruct(object: Record<string, unknown>, isNative = false): Uint8Array | undefined {
  return encoder.encode(object, isNative)
}
