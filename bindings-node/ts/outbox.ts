/** Validates appended records and buffers copies of them, to pass many to the core in one call. */
import { type AppendAnnotations, type Annotations } from './annotations.js'
import { isSchemaException, type Encoder } from './codec.js'
import { InvalidArgumentError, native } from './errors.js'
import { hrecordJson, type Encoded } from './fields.js'
import { binding, type NativeColumn, type NativeRecords } from './native.js'
import { BatchRecord, isReceived } from './record.js'
import { encodeStruct } from './struct-encoder.js'
import { MAX_BYTES_PER_UNIT, writeUtf8 } from './utf8.js'
import { AsyncValue, type MaybeAsync } from './validations.js'
import { checkUnicode, describe, isBytes, isPlain, refuse, textPairs } from './values.js'
import { warn } from './warnings.js'

/** A record's payload. Bytes are stored unchanged, a string as UTF-8, and a plain object as an HRecord. */
export type Payload = Uint8Array | string | { readonly [key: string]: unknown }

/**
 * An object typed by an interface, which `append` also stores as an HRecord. A `ReceivedRecord` is appended with its
 * type, key and attributes.
 */
export type Fields = object & {
  /** Excludes arrays and other iterables. */
  readonly [Symbol.iterator]?: never
  /** Excludes promises. */
  readonly then?: never
}

/** Attributes as an object or as pairs, such as a `Map` or the attributes of a received record. */
export type Attributes = Readonly<Record<string, string>> | Iterable<readonly [string, string]>

/** The option of `appendMany` for attributes. */
export interface BulkAttributes {
  /** The attributes for all records, or a list with those of each. They replace the attributes of received records. */
  attributes?: Attributes | readonly (Attributes | undefined)[] | undefined
}

/** Options of one appended record. */
export interface AppendOptions extends AppendAnnotations {
  /**
   * The partition key. It selects the shard, and records with the same key are stored in order. `null` means no key. Default:
   * the key of a received record, otherwise none.
   */
  key?: string | null | undefined
  /** The record's attributes, in order. They replace those of a received record. */
  attributes?: Attributes | undefined
  /** The record's sequence number, which a producer with a `name` needs. It must be higher than the previous one. */
  sequence?: number | bigint | undefined
  /**
   * Aborting withdraws the record unless it was already sent. The promise rejects with `CancelledError` either way,
   * and `mayHaveBeenApplied` shows whether the record may be stored.
   */
  signal?: AbortSignal | undefined
  /** Timeout in milliseconds. It acts like `signal`, but rejects with `TimeoutError`. */
  timeoutMs?: number | undefined
}

/** Maximum number of records per native call. A call costs microseconds, so the exact value does not matter. */
const MAX_RECORDS = 5_000
const MAX_BYTES = 1 << 20

/** What the native module learns about each record, as in `src/records.rs`. */
const enum Flag {
  HRecord = 1,
  ContinuesCall = 2,
  StopsIfRefused = 4,
}

/** A reusable, growing buffer with the end offset of each item. */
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
      const { length } = item
      this.#reserve(length)
      this.#bytes.set(item, this.#length)
      this.#length += length
    } else if (item !== '') {
      this.#reserve(item.length * MAX_BYTES_PER_UNIT)
      this.#length = writeUtf8(this.#bytes, this.#length, item)
    }
    if (this.#items === this.#ends.length) {
      const longer = new Uint32Array(2 * this.#items)
      longer.set(this.#ends)
      this.#ends = longer
    }
    this.#ends[this.#items++] = this.#length
  }

  /** Returns the items and resets the column. The result is valid only until the next push. */
  take(): NativeColumn {
    const taken = { bytes: this.#bytes.subarray(0, this.#length), ends: this.#ends.subarray(0, this.#items) }
    this.#length = 0
    this.#items = 0
    // Do not keep a large buffer because of a single large record.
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

/** Collects the records of one turn of the event loop, for one native call. */
export class Outbox {
  #payloads = new Column()
  #keys = new Column()
  #kinds = new Uint8Array(64)
  #extras: NativeRecords['extras'] = []
  #sequences: bigint[] = []
  #annotations: { idempotencyKeys: Column; numbers: number[] } | undefined
  #length = 0

  get length(): number {
    return this.#length
  }

  get isFull(): boolean {
    return this.#length >= MAX_RECORDS || this.#payloads.length + this.#keys.length >= MAX_BYTES
  }

  /** Whether the record can join the others. Either all records of a native call have a sequence number, or none. */
  takes(record: Ready): boolean {
    return !this.isFull && this.#sequences.length === (record.sequence === undefined ? 0 : this.#length)
  }

  /** @param continuesCall whether the same call has appended the previous record. A misfit fails its whole call. */
  push(record: Ready, continuesCall = false): void {
    const { payload, hrecord, attributes, refusal } = record
    const isJson = hrecord && typeof payload === 'string'
    if (isJson || attributes.length > 0 || refusal !== undefined) {
      this.#extras.push({ index: this.#length, isJson, attributes, refusal })
    }
    if (this.#length === this.#kinds.length) {
      const longer = new Uint8Array(2 * this.#length)
      longer.set(this.#kinds)
      this.#kinds = longer
    }
    this.#kinds[this.#length] =
      (hrecord ? Flag.HRecord : 0) |
      (continuesCall ? Flag.ContinuesCall : 0) |
      (record.stopsIfRefused ? Flag.StopsIfRefused : 0)
    this.#payloads.push(payload)
    this.#keys.push(record.key)
    if (record.sequence !== undefined) this.#sequences.push(record.sequence)
    if (record.annotations !== undefined) this.#pushAnnotations(record.annotations)
    this.#length += 1
  }

  #pushAnnotations({ idempotencyKey, deliverAtMs, delayMs }: Annotations): void {
    this.#annotations ??= { idempotencyKeys: new Column(), numbers: [] }
    this.#annotations.idempotencyKeys.push(idempotencyKey)
    this.#annotations.numbers.push(this.#length, deliverAtMs, delayMs)
  }

  #takeAnnotations(): NativeRecords['annotations'] {
    if (!this.#annotations?.numbers.length) return undefined
    const { idempotencyKeys, numbers } = this.#annotations
    return { idempotencyKeys: idempotencyKeys.take(), numbers: new Float64Array(numbers.splice(0)) }
  }

  /** Returns the records and empties the outbox. */
  take(): NativeRecords {
    const kinds = this.#kinds.subarray(0, this.#length)
    const sequences = this.#sequences.length === 0 ? undefined : BigUint64Array.from(this.#sequences.splice(0))
    const records = {
      payloads: this.#payloads.take(),
      keys: this.#keys.take(),
      kinds,
      extras: this.#extras,
      sequences,
      annotations: this.#takeAnnotations(),
    }
    this.#extras = []
    this.#length = 0
    return records
  }
}

/** A validated record. */
export interface Ready extends Encoded {
  key: string
  attributes: string[][]
  /** Why the record cannot be stored. Only this record fails, with an `error` event, as if the core had rejected it. */
  refusal?: string
  /** Whether a refusal stops a named producer. */
  stopsIfRefused?: true
  sequence?: bigint
  annotations?: Annotations
  /** Resolves when an asynchronous schema has set the payload or the refusal. */
  pending?: Promise<unknown>
}

const NO_ATTRIBUTES: string[][] = []
const CHANGED_VALUE =
  'a received record is appended with its original payload, although its value was changed; to store the change, ' +
  'write append(record.value, { key: record.key, attributes: record.attributes })'

/** Validates a record's types and text. The core checks the rest. */
export function ready(payload: Payload | Fields, givenKey: AppendOptions['key'], givenAttributes?: Attributes): Ready {
  const isRaw = typeof payload === 'string' || isBytes(payload)
  const received = !isRaw && isReceived(payload) ? payload : undefined
  const key = (givenKey === undefined ? received?.key : givenKey) ?? ''
  if (typeof key !== 'string') throw refuse(`a key is a string, not ${describe(key)}`)
  if (!isRaw && !received && !isPlain(payload)) {
    throw refuse(`a payload is a string, a Uint8Array, a plain object or a received record, not ${describe(payload)}`)
  }
  const given = givenAttributes === undefined ? received?.attributes : givenAttributes
  try {
    if (key !== '') checkUnicode(key, 'the key')
    const attributes = given === undefined || given === null ? NO_ATTRIBUTES : textPairs(given)
    if (typeof payload === 'string')
      return { payload: checkUnicode(payload, 'the payload'), key, hrecord: false, attributes }
    if (isRaw) return { payload, key, hrecord: false, attributes }
    if (received) {
      if (BatchRecord.isChanged(received)) warn(CHANGED_VALUE)
      return { payload: received.payload, key, hrecord: received.type === 'hrecord', attributes }
    }
    const encoded = encodeStruct(payload as Record<string, unknown>)
    return { payload: encoded ?? hrecordJson(payload), key, hrecord: true, attributes }
  } catch (error) {
    return refused(error)
  }
}

function refused(error: unknown): Ready {
  if (!(error instanceof InvalidArgumentError)) throw error
  const record = { payload: '', key: '', hrecord: false, attributes: NO_ATTRIBUTES, refusal: error.message }
  // The value may be valid.
  return isSchemaException(error) ? { ...record, stopsIfRefused: true } : record
}

/** Returns a record's refusal before it is submitted. The core encodes JSON text now, because it can refuse that. */
export function settle(record: Ready): string | undefined {
  const { payload, hrecord } = record
  try {
    if (hrecord && typeof payload === 'string') record.payload = native(() => binding.hrecordPayload(payload))
  } catch (error) {
    Object.assign(record, refused(error))
  }
  return record.refusal
}

/** Like `ready`, for the values of a codec. A received record is forwarded as it is. */
export function readyWith(encode: Encoder | undefined): typeof ready {
  if (encode === undefined) return ready
  return (value, key, attributes) => {
    if (isReceived(value)) return ready(value, key, attributes)
    let encoded: MaybeAsync<Encoded>
    try {
      encoded = encode(value)
    } catch (error) {
      return refused(error)
    }
    const record = ready('', key, attributes)
    if (record.refusal !== undefined) return record
    if (encoded instanceof AsyncValue) record.pending = fillLater(record, encoded)
    else fill(record, encoded)
    return record
  }
}

function fill(record: Ready, { payload, hrecord }: Encoded): void {
  record.payload = payload
  record.hrecord = hrecord
}

function fillLater(record: Ready, { promise }: AsyncValue<Encoded>): Promise<unknown> {
  const filled = promise.then(
    (encoded) => fill(record, encoded),
    (error: unknown) => Object.assign(record, refused(error)),
  )
  return new AsyncValue<unknown>(filled).promise
}

/** Validates many payloads, with one key and one set of attributes for all, or one per payload. */
export function readyMany(
  payloads: Iterable<Payload | Fields>,
  keys: string | null | undefined | readonly (string | null)[],
  attributes: BulkAttributes['attributes'],
  readyOne: typeof ready,
): Ready[] {
  // A string is iterable too, and would become one record per character.
  if (typeof payloads !== 'object' || payloads === null) {
    throw refuse('appendMany takes a list of payloads; append takes a single one')
  }
  const list = [...payloads]
  const attributesOf = attributesByIndex(attributes, list.length)
  const isShared = keys === undefined || keys === null || typeof keys === 'string'
  if (!isShared) {
    if (typeof keys.length !== 'number') {
      throw refuse(`keys are a string, a list or null, not ${describe(keys)}; options follow the keys`)
    }
    if (keys.length !== list.length) throw refuse(`${list.length} payloads need as many keys, not ${keys.length}`)
  }
  const records = new Array<Ready>(list.length)
  for (let index = 0; index < list.length; index += 1) {
    records[index] = readyOne(list[index]!, isShared ? keys : (keys[index] ?? null), attributesOf(index))
  }
  return records
}

function attributesByIndex(
  given: BulkAttributes['attributes'],
  count: number,
): (index: number) => Attributes | undefined {
  if (given === undefined || given === null) return () => undefined
  const isPair = (item: unknown) => Array.isArray(item) && typeof item[0] === 'string'
  if (Array.isArray(given) && !given.every(isPair)) {
    if (given.length !== count) throw refuse(`${count} payloads need as many sets of attributes, not ${given.length}`)
    return (index) => given[index] as Attributes | undefined
  }
  // An iterator can be read only once.
  const shared = textPairs(given)
  return () => shared
}

/** Validates a sequence number. */
export function sequenceOf(given: number | bigint): bigint {
  const sequence = Number.isSafeInteger(given) ? BigInt(given) : given
  if (typeof sequence === 'bigint' && sequence === BigInt.asUintN(64, sequence)) return sequence
  const shown = typeof given === 'number' || typeof given === 'bigint' ? given : describe(given)
  throw refuse(`a sequence number is a safe integer or a bigint from 0 to 2^64 - 1, not ${shown}`)
}

/** Gives each record its sequence number. */
export function addSequences(records: Ready[], sequences: ArrayLike<number | bigint>): void {
  if (sequences?.length !== records.length) {
    throw refuse(`${records.length} payloads need a list of as many sequence numbers`)
  }
  records.forEach((record, index) => (record.sequence = sequenceOf(sequences[index]!)))
}
