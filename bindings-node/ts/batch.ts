/** Received batches. */
import { inspect, type InspectOptions } from 'node:util'

import { ackerOf, type Acker } from './acker.js'
import type { Decoder } from './codec.js'
import { fromJson } from './errors.js'
import type { NativeBatch } from './native.js'
import { BatchObjects } from './objects.js'
import { idsOf, type RecordId } from './record-id.js'
import { BatchRecord, NO_ATTRIBUTES, withTraceContext, type Origin, type ReceivedRecord } from './record.js'

/** The constructor behind `Buffer.subarray`, which is twice as fast without that method's argument checks. */
const BufferView = Reflect.get(Buffer, Symbol.species) as new (
  of: ArrayBufferLike,
  start: number,
  length: number,
) => Buffer

/** What the batches of one consumer or reader share. It must not reference the consumer, which it would keep attached. */
export interface Source {
  acker?: Acker | undefined
  decode?: Decoder | undefined
}

/** An iterable batch of records that were stored together in one shard. */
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

  /** Number of records. */
  get length(): number {
    return this.#native.ids.length / 3
  }

  /** Id of the shard that holds the records. */
  get shardId(): bigint {
    return this.#native.shardId
  }

  /** When the server stored the batch. */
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
    const { ids, content, payloads, keys, attributes, objects, deliveryCount, error } = this.#native
    if (error !== undefined) throw fromJson(error)
    const lists: [string, string][][] | undefined = attributes === undefined ? undefined : JSON.parse(attributes)
    const { acker, decode } = this.#source
    const origin: Origin = { objects: objects && new BatchObjects(objects), acker, decode, deliveryCount }
    const { buffer, byteOffset } = content
    const recordIds = idsOf(ids)
    const records = new Array<ReceivedRecord<T>>(recordIds.length)
    for (let index = 0; index < records.length; index += 1) {
      const start = payloads[2 * index]!
      records[index] = new BatchRecord<T>(
        recordIds[index]!,
        keys === undefined ? '' : content.toString('utf8', keys[2 * index], keys[2 * index + 1]),
        new BufferView(buffer, byteOffset + start, payloads[2 * index + 1]! - start),
        lists === undefined ? NO_ATTRIBUTES : withTraceContext(lists[index]!),
        origin,
        index,
      )
    }
    return records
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

  /** Acknowledges all records of the batch. Throws if it did not come from a consumer. */
  ack(): void {
    ackerOf(this.#source).ack(this.#native.ids)
  }

  /** Like `nack` of a record, for all records of the batch. */
  nack(delayMs?: number): void {
    ackerOf(this.#source).nack(this.#native.ids, delayMs)
  }

  /** Like `reject` of a record, for all records of the batch. */
  reject(reason: string): void {
    ackerOf(this.#source).reject(this.#native.ids, reason)
  }
}
