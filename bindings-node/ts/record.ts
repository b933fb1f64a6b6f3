/** Record ids, received records and received batches. */
import { isUtf8 } from 'node:buffer'
import { inspect, type InspectOptions } from 'node:util'

import { CodecError, InvalidArgumentError, fromJson, native } from './errors.js'
import { binding, type NativeBatch } from './native.js'
import { BatchObjects } from './objects.js'
import type { Row } from './resources.js'
import { rowsOf, type RowOptions } from './row-values.js'

/** The unique id of a stored record. Ids ascend within a shard. */
export class RecordId {
  constructor(
    /** Id of the shard. */
    readonly shardId: bigint,
    /** Id of the batch, ascending within the shard. */
    readonly batchId: bigint,
    /** Index in the batch, starting at 0. */
    readonly batchIndex: number,
  ) {}

  /** Parses the result of `toString`. */
  static parse(text: string): RecordId {
    const match = /^(\d+)-(\d+)-(\d+)$/.exec(text)
    if (match === null) {
      throw new InvalidArgumentError(`"${text}" is not a record id (shard-batch-index)`, { kind: 'invalid_argument' })
    }
    return new RecordId(BigInt(match[1]!), BigInt(match[2]!), Number(match[3]))
  }

  toString(): string {
    return `${this.shardId}-${this.batchId}-${this.batchIndex}`
  }

  toJSON(): string {
    return this.toString()
  }

  /** Returns whether both ids identify the same record. */
  equals(other: RecordId): boolean {
    return this.shardId === other.shardId && this.batchId === other.batchId && this.batchIndex === other.batchIndex
  }
}

/** Index of the low 32 bits of a 64-bit integer in this machine's byte order. */
const LOW = new Uint8Array(Uint32Array.of(1).buffer)[0] === 1 ? 0 : 1

/** Decodes a column of ids. */
export function idsOf(column: BigUint64Array): RecordId[] {
  // Reading a bigint allocates. Most ids repeat the previous shard and batch, which 32-bit halves show without that.
  const halves = new Uint32Array(column.buffer, column.byteOffset, 2 * column.length)
  const ids = new Array<RecordId>(column.length / 3)
  let shardId = 0n
  let batchId = 0n
  for (let index = 0, at = 0; index < ids.length; index += 1, at += 6) {
    if (index === 0 || halves[at] !== halves[at - 6] || halves[at + 1] !== halves[at - 5]) shardId = column[3 * index]!
    if (index === 0 || halves[at + 2] !== halves[at - 4] || halves[at + 3] !== halves[at - 3]) {
      batchId = column[3 * index + 1]!
    }
    ids[index] = new RecordId(shardId, batchId, halves[at + 4 + LOW]!)
  }
  return ids
}

/** Encodes ids as a column. */
export function idColumn(ids: readonly RecordId[]): BigUint64Array {
  const column = new BigUint64Array(3 * ids.length)
  ids.forEach((id, index) => {
    if (typeof id?.shardId !== 'bigint') {
      throw new InvalidArgumentError(`a RecordId is expected, not ${typeof id}; RecordId.parse makes one from text`, {
        kind: 'invalid_argument',
      })
    }
    column[3 * index] = id.shardId
    column[3 * index + 1] = id.batchId
    column[3 * index + 2] = BigInt(id.batchIndex)
  })
  return column
}

/** A record as the server delivered it. */
export interface ReceivedRecord {
  /** The record's id, which is also used to acknowledge it. */
  readonly id: RecordId
  /** The partition key; empty if the record has none. */
  readonly key: string
  /** The payload; for an HRecord, its encoded form. It is a view into the batch: copy it to keep only this record. */
  readonly payload: Buffer
  /** Names and values, ordered by name. OpenTelemetry's `extract` finds the W3C trace context and baggage in this list. */
  readonly attributes: ReadonlyArray<readonly [string, string]>
  /** The payload type. */
  readonly type: 'raw' | 'hrecord'
  /** Returns the object of an HRecord, or parses a raw payload as JSON. */
  json(): unknown
  /**
   * Returns the fields as a row of `client.query`, without the type labels that SQL writes, such as `$numberLong`.
   * Throws `CodecError` unless the record is an HRecord or a JSON object.
   */
  row(options?: RowOptions): Row
  /** Acknowledges the record. Throws if it did not come from a consumer. */
  ack(): void
}

type Acker = (ids: BigUint64Array) => void
type Attributes = ReadonlyArray<readonly [string, string]>

const NO_ATTRIBUTES: Attributes = Object.freeze([])

/** The constructor behind `Buffer.subarray`, which is twice as fast without that method's argument checks. */
const BufferView = Reflect.get(Buffer, Symbol.species) as new (
  of: ArrayBufferLike,
  start: number,
  length: number,
) => Buffer

/** The part of its batch that a record needs. */
interface Origin {
  objects: BatchObjects | undefined
  acker: Acker | undefined
}

class BatchRecord implements ReceivedRecord {
  // Only declared: a field definition would store each property twice.
  declare readonly id: RecordId
  declare readonly key: string
  declare readonly payload: Buffer
  declare readonly attributes: Attributes
  declare readonly type: 'raw' | 'hrecord'
  /** An own property, so that it survives destructuring and `{...record}`. */
  declare readonly json: () => unknown
  #origin: Origin
  #index: number

  constructor(id: RecordId, key: string, payload: Buffer, attributes: Attributes, origin: Origin, index: number) {
    this.#origin = origin
    this.#index = index
    this.id = id
    this.key = key
    this.payload = payload
    this.attributes = attributes
    this.type = origin.objects?.has(index) ? 'hrecord' : 'raw'
    this.json = BatchRecord.#json.bind(this)
  }

  static #json = function json(this: BatchRecord): unknown {
    const { objects } = this.#origin
    if (objects?.has(this.#index)) return objects.create(this.#index)
    if (!isUtf8(this.payload)) {
      throw new CodecError(`the payload of record ${this.id} is not UTF-8, so it is not JSON`, { kind: 'codec' })
    }
    return JSON.parse(this.payload.toString())
  }

  row(options?: RowOptions): Row {
    return rowsOf(native(() => binding.payloadRow(this.payload, this.type === 'hrecord', options?.native ?? false)))[0]!
  }

  ack(): void {
    acknowledge(this.#origin.acker, idColumn([this.id]))
  }
}

/** Whether a value is a record that this package has delivered. @internal */
export const isReceived = (value: unknown): value is ReceivedRecord => value instanceof BatchRecord

const TRACE_ATTRIBUTES = ['traceparent', 'tracestate', 'baggage']

/** OpenTelemetry reads `carrier[name]`. The properties are not enumerable, so the list compares and prints as any other. */
function withTraceContext(attributes: Attributes): Attributes {
  for (const [name, value] of attributes) {
    if (TRACE_ATTRIBUTES.includes(name)) Object.defineProperty(attributes, name, { value })
  }
  return attributes
}

function acknowledge(acker: Acker | undefined, ids: BigUint64Array): void {
  if (acker === undefined) {
    throw new InvalidArgumentError('records from a reader cannot be acknowledged', { kind: 'invalid_argument' })
  }
  acker(ids)
}

/** An iterable batch of records that were stored together in one shard. */
export class ReceivedBatch implements Iterable<ReceivedRecord> {
  #native: NativeBatch
  #acker: Acker | undefined
  #records: ReceivedRecord[] | undefined

  private constructor(native: NativeBatch, acker?: Acker) {
    this.#native = native
    this.#acker = acker
  }

  /** @internal */
  static of(native: NativeBatch, acker?: Acker): ReceivedBatch {
    return new ReceivedBatch(native, acker)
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

  /** The ids of the records, in order. Available even if the batch cannot be decoded. */
  get ids(): RecordId[] {
    return idsOf(this.#native.ids)
  }

  /**
   * The records in id order, decoded on first access.
   *
   * Throws `CodecError` if the batch cannot be decoded. Acknowledge such a batch to prevent its redelivery.
   */
  get records(): readonly ReceivedRecord[] {
    return (this.#records ??= this.#decode())
  }

  #decode(): ReceivedRecord[] {
    const { ids, content, payloads, keys, attributes, objects, error } = this.#native
    if (error !== undefined) throw fromJson(error)
    const lists: [string, string][][] | undefined = attributes === undefined ? undefined : JSON.parse(attributes)
    const origin = { objects: objects && new BatchObjects(objects), acker: this.#acker }
    const { buffer, byteOffset } = content
    const recordIds = idsOf(ids)
    const records = new Array<ReceivedRecord>(recordIds.length)
    for (let index = 0; index < records.length; index += 1) {
      const start = payloads[2 * index]!
      records[index] = new BatchRecord(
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

  [Symbol.iterator](): Iterator<ReceivedRecord> {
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
    acknowledge(this.#acker, this.#native.ids)
  }
}
