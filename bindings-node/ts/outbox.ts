/** Records on their way into the core: copied when they are appended, handed over many at a time. */
import { InvalidArgumentError } from './errors.js'
import { hrecordJson } from './fields.js'
import type { NativeColumn, NativeRecords } from './native.js'
import { isReceived } from './record.js'
import { checkUnicode, describe, isBytes, isPlain, refuse, textPairs } from './values.js'

/** Bytes as they are, text as UTF-8, and a plain object as an HRecord. */
export type Payload = Uint8Array | string | { readonly [key: string]: unknown }

/**
 * Names and values of which an interface may say the types: `append` takes them as an HRecord, too. A `ReceivedRecord` is
 * appended as it is, with its type, key and attributes.
 */
export type Fields = object & {
  /** A list is no record. */
  readonly [Symbol.iterator]?: never
  /** Nor is a promise of one. */
  readonly then?: never
}

/** Attributes as an object, or as pairs: a `Map`, or those of a received record. */
export type Attributes = Readonly<Record<string, string>> | Iterable<readonly [string, string]>

/** What a record has beside its payload. */
export interface AppendOptions {
  /** Decides the shard; records of one key keep their order. Default: that of a received record, otherwise none, as for null. */
  key?: string | null | undefined
  /** Attributes, in their order. They replace those of a received record. */
  attributes?: Attributes | undefined
  /**
   * Aborting it takes the record back if it still waits for room. The promise rejects with `CancelledError` in any case;
   * `mayHaveBeenApplied` tells whether the record may be stored.
   */
  signal?: AbortSignal | undefined
  /** For how many milliseconds the promise waits; then it ends as for `signal`, with `TimeoutError`. */
  timeoutMs?: number | undefined
}

/** Records handed over at once; a crossing costs microseconds, so this only has to be "many". */
const MAX_RECORDS = 5_000
const MAX_BYTES = 1 << 20

/** A growing buffer and where each of its items ends. Used again for the next records. */
class Column {
  #bytes = Buffer.allocUnsafe(4096)
  #length = 0
  #ends = new Uint32Array(64)
  #items = 0

  get length(): number {
    return this.#length
  }

  push(item: Uint8Array | string): void {
    if (typeof item !== 'string') {
      this.#reserve(item.byteLength)
      this.#bytes.set(item, this.#length)
      this.#length += item.byteLength
    } else if (item !== '') {
      // No UTF-16 unit takes more than three bytes of UTF-8.
      this.#reserve(item.length * 3)
      this.#length += this.#bytes.write(item, this.#length, 'utf8')
    }
    if (this.#items === this.#ends.length) {
      const longer = new Uint32Array(2 * this.#items)
      longer.set(this.#ends)
      this.#ends = longer
    }
    this.#ends[this.#items++] = this.#length
  }

  /** What was pushed. It is only good until the next push. */
  take(): NativeColumn {
    const taken = { bytes: this.#bytes.subarray(0, this.#length), ends: this.#ends.subarray(0, this.#items) }
    this.#length = 0
    this.#items = 0
    // A single large record is no reason to keep so much.
    if (this.#bytes.length > 4 * MAX_BYTES) this.#bytes = Buffer.allocUnsafe(4096)
    return taken
  }

  #reserve(more: number): void {
    const needed = this.#length + more
    if (needed <= this.#bytes.length) return
    const larger = Buffer.allocUnsafe(Math.max(needed, 2 * this.#bytes.length))
    this.#bytes.copy(larger, 0, 0, this.#length)
    this.#bytes = larger
  }
}

/** Records that wait for the end of the turn of the event loop, to be handed over together. */
export class Outbox {
  #payloads = new Column()
  #keys = new Column()
  #extras: NativeRecords['extras'] = []
  #length = 0

  get length(): number {
    return this.#length
  }

  get isFull(): boolean {
    return this.#length >= MAX_RECORDS || this.#payloads.length + this.#keys.length >= MAX_BYTES
  }

  push(record: Ready): void {
    const { hrecord, attributes, refusal } = record
    if (hrecord || attributes.length > 0 || refusal !== undefined) {
      const isEncoded = typeof record.payload !== 'string'
      this.#extras.push({ index: this.#length, hrecord, isEncoded, attributes, refusal })
    }
    this.#payloads.push(record.payload)
    this.#keys.push(record.key)
    this.#length += 1
  }

  /** Empties it. */
  take(): NativeRecords {
    const records = { payloads: this.#payloads.take(), keys: this.#keys.take(), extras: this.#extras }
    this.#extras = []
    this.#length = 0
    return records
  }
}

/** A record whose form was checked. */
export interface Ready {
  /** An HRecord is JSON text, or the bytes that it was received as. */
  payload: Uint8Array | string
  key: string
  hrecord: boolean
  attributes: string[][]
  /** Why its content cannot be stored. It fails alone, like a record that the core refuses, with the event `error`. */
  refusal?: string
}

const NO_ATTRIBUTES: string[][] = []

/** Checks what the application gave; the core checks the rest. */
export function ready(payload: Payload | Fields, options: AppendOptions = {}): Ready {
  const received = isReceived(payload) ? payload : undefined
  const key = (options.key === undefined ? received?.key : options.key) ?? ''
  if (typeof key !== 'string') throw refuse(`a key is a string, not ${describe(key)}`)
  if (typeof payload !== 'string' && !isBytes(payload) && !received && !isPlain(payload)) {
    throw refuse(`a payload is a string, a Uint8Array, a plain object or a received record, not ${describe(payload)}`)
  }
  const given = options.attributes === undefined ? received?.attributes : options.attributes
  try {
    checkUnicode(key, 'the key')
    const attributes = given === undefined || given === null ? NO_ATTRIBUTES : textPairs(given)
    if (typeof payload === 'string')
      return { payload: checkUnicode(payload, 'the payload'), key, hrecord: false, attributes }
    if (isBytes(payload)) return { payload, key, hrecord: false, attributes }
    if (received) return { payload: received.payload, key, hrecord: received.type === 'hrecord', attributes }
    return { payload: hrecordJson(payload), key, hrecord: true, attributes }
  } catch (error) {
    if (!(error instanceof InvalidArgumentError)) throw error
    return { payload: '', key: '', hrecord: false, attributes: NO_ATTRIBUTES, refusal: error.message }
  }
}

const OPTIONS = ['key', 'attributes', 'signal', 'timeoutMs']

/** Refuses options that would be passed over in silence: a key that is not one decides about the order of records. */
export function checkOptions(options: AppendOptions | undefined): void {
  if (options === undefined) return
  if (typeof options !== 'object' || options === null) {
    throw refuse(`options are an object such as { key: 'k' }, not ${describe(options)}`)
  }
  for (const name of Object.keys(options)) {
    if (!OPTIONS.includes(name)) {
      throw refuse(`unknown option "${name}"; the options of a record are ${OPTIONS.join(', ')}`)
    }
  }
}

/** The records of a call with many payloads and one key for all, or one for each. */
export function readyMany(
  payloads: Iterable<Payload | Fields>,
  keys: string | null | undefined | readonly (string | null)[],
): Ready[] {
  // Text can be iterated, too: it would become a record for each character.
  if (typeof payloads !== 'object' || payloads === null) {
    throw refuse('appendMany takes a list of payloads; append takes a single one')
  }
  const list = [...payloads]
  if (keys === undefined || keys === null || typeof keys === 'string')
    return list.map((payload) => ready(payload, { key: keys }))
  if (keys.length !== list.length) throw refuse(`${list.length} payloads need as many keys, not ${keys.length}`)
  return list.map((payload, index) => ready(payload, { key: keys[index] ?? null }))
}
