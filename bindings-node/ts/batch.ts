/** Received batches. */
import { inspect, type InspectOptions } from 'node:util'

import { ackerOf, type Acker } from './acker.js'
import type { Decoder } from './codec.js'
import { fromJson } from './errors.js'
import type { NativeBatch } from './native.js'
import { BatchObjects } from './objects.js'
import { idsOf, type RecordId } from './record-id.js'
import { BatchRecord, recordsOf, type ReceivedRecord } from './record.js'

/** What the batches of one consumer or reader share. It must not reference the consumer, which it would keep attached. */
export interface Source {
  acker?: Acker | undefined
  decode?: Decoder | undefined
}

/** An iterable batch of records. With batch limits, they can be from several appends and shards. */
export class ReceivedBatch<T = unknown> implements Iterable<ReceivedRecord<T>> {
  #native: NativeBatch
  #source: Source
  #records: ReceivedRecord<T>[] | undefined

  private constructor(native: NativeBatch, source: Source) {
    this.#native = native
    this.#source = source
  }

  /** @internal */
  static of<T>(native: NativeBatch, source: Source = {}): ReceivedBatch<T> {
    return new ReceivedBatch<T>(native, source)
  }

  /** Decodes the values now if the schema may be asynchronous. Returns a promise if it is. @internal */
  static validate(batch: ReceivedBatch): Promise<unknown> | undefined {
    const { decode } = batch.#source
    if (decode?.validations === undefined || !ReceivedBatch.isReadable(batch)) return undefined
    return BatchRecord.decodeAll(batch.records as BatchRecord<unknown>[], decode)
  }

  /** Whether the records can be decoded. @internal */
  static isReadable(batch: ReceivedBatch): boolean {
    return batch.#native.error === undefined
  }

  /** Returns a batch of the record at `position`. @internal */
  static only(batch: ReceivedBatch, position: number): ReceivedBatch {
    if (batch.length === 1) return batch
    const ids = batch.#native.ids.subarray(3 * position, 3 * position + 3)
    const single = new ReceivedBatch({ ...batch.#native, ids }, batch.#source)
    single.#records = [batch.records[position]!]
    return single
  }

  /** Number of records. */
  get length(): number {
    return this.#native.ids.length / 3
  }

  /** Id of the shard that holds the first record. Without batch limits, it holds all of them. */
  get shardId(): bigint {
    return this.#native.shardId
  }

  /** When the server stored the first record. */
  get publishTime(): Date {
    return new Date(this.#native.publishTimeMs)
  }

  /** Whether this consumer is known to have received any of these records before. */
  get isRedelivered(): boolean {
    return this.#native.isRedelivered
  }

  /** The `deliveryCount` of its records. */
  get deliveryCount(): number | undefined {
    return this.#native.deliveryCount
  }

  /** The `isLastAttempt` of its records. */
  get isLastAttempt(): boolean {
    return this.#native.isLastAttempt
  }

  /** The ids of the records, in order. Available even if the batch cannot be decoded. */
  get ids(): RecordId[] {
    return idsOf(this.#native.ids)
  }

  /**
   * The records in id order, decoded on first access.
   *
   * Throws `CodecError` if the batch cannot be decoded. Acknowledge such a batch to prevent its redelivery.
   */
  get records(): readonly ReceivedRecord<T>[] {
    return (this.#records ??= this.#decode())
  }

  #decode(): ReceivedRecord<T>[] {
    const { objects, deliveryCount, delivery, publishTimeMs, publishTimesMs, error } = this.#native
    if (error !== undefined) throw fromJson(error)
    const { acker, decode } = this.#source
    return recordsOf(this.#native, {
      // A codec reads the labels itself.
      objects: objects && new BatchObjects(objects, decode === undefined),
      acker,
      decode,
      deliveryCount,
      isLastAttempt: this.isLastAttempt,
      delivery,
      publishTimeMs,
      publishTimesMs,
    })
  }

  [Symbol.iterator](): Iterator<ReceivedRecord<T>> {
    return this.records[Symbol.iterator]()
  }

  /** Formats the batch for `console.log`. @internal */
  [inspect.custom](_depth: number, options: InspectOptions): string {
    const { shardId, publishTime, isRedelivered } = this
    // A batch that cannot be decoded shows its error instead.
    const content =
      this.#native.error === undefined ? { records: this.records } : { error: fromJson(this.#native.error) }
    return `ReceivedBatch ${inspect({ shardId, publishTime, isRedelivered, ...content }, options)}`
  }

  toJSON(): unknown {
    const { shardId, publishTime, isRedelivered, records } = this
    return { shardId: String(shardId), publishTime, isRedelivered, records }
  }

  /** Acknowledges the records that were not nacked or rejected. Throws if the batch did not come from a consumer. */
  ack(): void {
    ackerOf(this.#source).ack(this.#native.ids, this.#native.delivery)
  }

  /** Like `nack` of a record, for all records of the batch. */
  nack(delayMs?: number): void {
    ackerOf(this.#source).nack(this.#native.ids, this.#native.delivery, delayMs)
  }

  /** Like `postpone` of a record, for all records of the batch. */
  postpone(delayMs: number): void {
    ackerOf(this.#source).postpone(this.#native.ids, this.#native.delivery, delayMs)
  }

  /** Like `extend` of a record, for all records of the batch. */
  extend(): void {
    ackerOf(this.#source).extend(this.#native.ids, this.#native.delivery)
  }

  /** Like `reject` of a record, for all records of the batch. */
  reject(reason: unknown): void {
    ackerOf(this.#source).reject(this.#native.ids, this.#native.delivery, reason)
  }
}
