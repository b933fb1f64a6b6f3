/** Received records. */
import { isUtf8 } from 'node:buffer'

import { ackerOf, type Acker } from './acker.js'
import { Undecoded, decodeAll, type Decoder } from './codec.js'
import { differenceOf, snapshotOf } from './equality.js'
import { CodecError, native } from './errors.js'
import { binding, type NativeBatch } from './native.js'
import { idColumn, idsOf, type RecordId } from './record-id.js'
import type { Row } from './resources.js'
import { rowsOf } from './row-values.js'
import { AsyncValue } from './validations.js'
import { refuse, refuseNativeOption } from './values.js'
import { warn } from './warnings.js'

export { RecordId } from './record-id.js'

const JSON_AS_BYTES =
  'value is a Buffer for a record that was appended as JSON text; use record.json() to parse it, or append the ' +
  'object itself. record.payload has the bytes without this warning'

/** Whether a value is bytes that start with `{"` and end with `}`. */
function looksLikeJson(value: unknown): boolean {
  return Buffer.isBuffer(value) && value[0] === 0x7b && value[1] === 0x22 && value.at(-1) === 0x7d
}

/** A record as the server delivered it. `T` is the type of its codec. */
export interface ReceivedRecord<T = unknown> {
  /** The record's id, which is also used to acknowledge it. */
  readonly id: RecordId
  /** The partition key; empty if the record has none. */
  readonly key: string
  /** The payload; for an HRecord, its encoded form. It is a view into the batch: copy it to keep only this record. */
  readonly payload: Buffer
  /** The pairs of names and values, ordered by name. Each value is also a property, as in `attributes.tenant`. */
  readonly attributes: ReceivedAttributes
  /** The payload type. */
  readonly type: 'raw' | 'hrecord'
  /**
   * The value that the `codec` decodes on first access. Throws `CodecError` if the codec refuses the record. Without a
   * codec, it is the object of an HRecord or the bytes of a raw record. The object has times as a `Date`, decimals as
   * a `Decimal`, bytes as a `Buffer` and large integers as a `bigint`.
   */
  readonly value: T
  /** The server's count of deliveries, starting at 1. Undefined for readers, and for servers that do not report it. */
  readonly deliveryCount: number | undefined
  /** Whether the record becomes a dead letter if this attempt fails. Every record of the client has it. */
  readonly isLastAttempt?: boolean
  /** When the server stored the record. */
  readonly publishTime: Date
  /** Returns the value of an attribute, or `undefined` if the record has none of this name. */
  attribute(name: string): string | undefined
  /** Returns the object of an HRecord, or parses a raw payload as JSON. Prefer `value`, except for JSON text. */
  json(): unknown
  /**
   * Returns the fields as a row of `client.query`, in which a `DECIMAL` is a string of its digits.
   * Prefer `value`, unless you need exactly the values of a query.
   * Throws `CodecError` unless the record is an HRecord or a JSON object.
   */
  row(): Row
  /**
   * Acknowledges the record. Throws if it did not come from a consumer.
   *
   * The first `ack`, `nack`, `postpone` or `reject` of a delivery stands, and later ones do nothing.
   */
  ack(): void
  /**
   * Returns the record for redelivery after `delayMs`, by default after the subscription's back-off. Servers without
   * work queues redeliver it after the ack timeout.
   */
  nack(delayMs?: number): void
  /**
   * Like `nack`, but the attempt does not count towards `maxDeliveries`. Use it for a rate limit. Throws
   * `FailedPreconditionError` if the session has no lease.
   */
  postpone(delayMs: number): void
  /**
   * Starts the ack timeout of a pulled record again. A handler's records need no call. Throws
   * `FailedPreconditionError` if the server has no work queues.
   */
  extend(): void
  /**
   * Moves the record to the dead-letter stream, with `reason` as its attribute `dead-letter-reason`. The reason is a
   * string or an exception, which gives its name and message.
   *
   * Throws `FailedPreconditionError` if the subscription has no such stream or the server cannot reject.
   */
  reject(reason: unknown): void
}

type Pairs = ReadonlyArray<readonly [string, string]>

/** A name that every array has, such as `length` or `filter`, needs {@link ReceivedRecord.attribute}. So does a number. */
export type ReceivedAttributes = ReadonlyArray<readonly [string, string]> & Readonly<Record<string, string | undefined>>

const NO_ATTRIBUTES = Object.freeze(withNames([]))

/** The constructor behind `Buffer.subarray`, which is twice as fast without that method's argument checks. */
const BufferView = Reflect.get(Buffer, Symbol.species) as new (
  of: ArrayBufferLike,
  start: number,
  length: number,
) => Buffer

/** The part of its batch that a record needs. */
export interface Origin {
  objects: { has(index: number): boolean; create(index: number): unknown } | undefined
  acker: Acker | undefined
  decode: Decoder | undefined
  deliveryCount: number | undefined
  isLastAttempt: boolean
  delivery: number
  publishTimeMs: number
  /** The times by index, if the records were not appended together. */
  publishTimesMs?: Float64Array | undefined
  /** The decoded values by index. They are kept here, so that a record without a codec needs no field for one. */
  values?: unknown[]
  /** Copies of the values that an asynchronous schema has decoded, to notice changes. */
  originals?: Map<number, unknown>
}

/** @internal */
export class BatchRecord<T> implements ReceivedRecord<T> {
  // Only declared: a field definition would store each property twice.
  declare readonly id: RecordId
  declare readonly key: string
  declare readonly payload: Buffer
  declare readonly attributes: ReceivedAttributes
  declare readonly type: 'raw' | 'hrecord'
  /** An own property, so that it survives destructuring and `{...record}`. */
  declare readonly json: () => unknown
  #origin: Origin
  #index: number

  constructor(
    id: RecordId,
    key: string,
    payload: Buffer,
    attributes: ReceivedAttributes,
    origin: Origin,
    index: number,
  ) {
    this.#origin = origin
    this.#index = index
    this.id = id
    this.key = key
    this.payload = payload
    this.attributes = attributes
    this.type = origin.objects?.has(index) ? 'hrecord' : 'raw'
    this.json = BatchRecord.#json.bind(this)
  }

  static #json = function json(this: BatchRecord<unknown>): unknown {
    const { objects } = this.#origin
    if (objects?.has(this.#index)) return objects.create(this.#index)
    if (!isUtf8(this.payload)) {
      throw new CodecError(`the payload of record ${this.id} is not UTF-8, so it is not JSON`, { kind: 'codec' })
    }
    return JSON.parse(this.payload.toString())
  }

  get value(): T {
    const values = (this.#origin.values ??= [])
    if (!(this.#index in values)) {
      const value = this.#decoded()
      // Only `runRecords` decodes records singly, so this is a record of a failure whose validation has not ended.
      if (value instanceof AsyncValue) throw refuse(`the asynchronous schema has not yet validated record ${this.id}`)
      values[this.#index] = value
    }
    const value = values[this.#index]
    if (value instanceof Undecoded) throw value.error
    if (this.#origin.decode === undefined && looksLikeJson(value)) warn(JSON_AS_BYTES)
    return value as T
  }

  /** Decodes `value` ahead of a handler, or throws. Returns a promise only if the validator is asynchronous. */
  static decode(record: BatchRecord<unknown>): Promise<unknown> | undefined {
    const value = record.#decoded()
    if (!(value instanceof AsyncValue)) return void record.#keep(value, false)
    const keepError = (error: unknown) => (record.#keep(new Undecoded(error), false), Promise.reject(error))
    return value.promise.then((value) => record.#keep(value, true), keepError)
  }

  /** Decodes the values of a batch. Each error is kept for the access to its value. */
  static decodeAll(records: readonly BatchRecord<unknown>[], decode: Decoder): Promise<unknown> | undefined {
    return decodeAll(decode, records, (index, value, hasWaited) => records[index]!.#keep(value, hasWaited))
  }

  #keep(value: unknown, hasWaited: boolean): void {
    ;(this.#origin.values ??= [])[this.#index] = value
    if (hasWaited) (this.#origin.originals ??= new Map()).set(this.#index, snapshotOf(value))
  }

  /** Whether the application has changed `value`, so that it no longer matches the payload. */
  static isChanged(record: BatchRecord<unknown>): boolean {
    const { values, originals } = record.#origin
    const value = values?.[record.#index]
    if (typeof value !== 'object' || value instanceof Undecoded) return false
    try {
      const original = originals?.get(record.#index) ?? record.#decoded()
      if (original instanceof AsyncValue) return false
      return (differenceOf(value, original) ?? differenceOf(original, value)) !== undefined
    } catch {
      // The payload can be forwarded even if the codec refuses it now.
      return false
    }
  }

  /** Returns the number of the record's delivery. */
  static deliveryOf(record: BatchRecord<unknown>): number {
    return record.#origin.delivery
  }

  #decoded(): unknown {
    const { decode } = this.#origin
    if (decode !== undefined) return decode(this)
    return this.type === 'hrecord' ? this.json() : this.payload
  }

  get deliveryCount(): number | undefined {
    return this.#origin.deliveryCount
  }

  get isLastAttempt(): boolean {
    return this.#origin.isLastAttempt
  }

  get publishTime(): Date {
    return new Date(this.#origin.publishTimesMs?.[this.#index] ?? this.#origin.publishTimeMs)
  }

  attribute(name: string): string | undefined {
    return this.attributes.find((pair) => pair[0] === name)?.[1]
  }

  row(options?: unknown): Row {
    refuseNativeOption(options)
    return rowsOf(native(() => binding.payloadRow(this.payload, this.type === 'hrecord')))[0]!
  }

  ack(): void {
    ackerOf(this.#origin).ack(idColumn([this.id]), this.#origin.delivery)
  }

  nack(delayMs?: number): void {
    ackerOf(this.#origin).nack(idColumn([this.id]), this.#origin.delivery, delayMs)
  }

  postpone(delayMs: number): void {
    ackerOf(this.#origin).postpone(idColumn([this.id]), this.#origin.delivery, delayMs)
  }

  extend(): void {
    ackerOf(this.#origin).extend(idColumn([this.id]), this.#origin.delivery)
  }

  reject(reason: unknown): void {
    ackerOf(this.#origin).reject(idColumn([this.id]), this.#origin.delivery, reason)
  }
}

/**
 * Creates the records of a batch. The loop is in this module because it is slower with an imported constructor.
 * @internal
 */
export function recordsOf<T>(batch: NativeBatch, origin: Origin): ReceivedRecord<T>[] {
  const { ids, content, payloads, keys, attributes } = batch
  const lists: [string, string][][] | undefined = attributes === undefined ? undefined : JSON.parse(attributes)
  const { buffer, byteOffset } = content
  const recordIds = idsOf(ids)
  const records = new Array<ReceivedRecord<T>>(recordIds.length)
  for (let index = 0; index < records.length; index += 1) {
    const start = payloads[2 * index]!
    records[index] = new BatchRecord<T>(
      recordIds[index]!,
      keys === undefined ? '' : content.toString('utf8', keys[2 * index], keys[2 * index + 1]),
      new BufferView(buffer, byteOffset + start, payloads[2 * index + 1]! - start),
      lists === undefined ? NO_ATTRIBUTES : withNames(lists[index]!),
      origin,
      index,
    )
  }
  return records
}

/** Whether a value is a record that this package has delivered. @internal */
export const isReceived = (value: unknown): value is BatchRecord<unknown> => value instanceof BatchRecord

/** The properties are not enumerable, so the list compares and prints as any other. @internal */
export function withNames(pairs: Pairs): ReceivedAttributes {
  for (const [name, value] of pairs) {
    if (!(name in pairs) && String(Number(name)) !== name) Object.defineProperty(pairs, name, { value })
  }
  return pairs as ReceivedAttributes
}
