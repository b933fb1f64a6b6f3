/** Record ids, and their form in the native module. */
import { InvalidArgumentError } from './errors.js'

/** The unique id of a stored record. Ids ascend within a shard. */
export class RecordId {
  // Only declared: a field definition would store each property twice.
  /** Id of the shard. */
  declare readonly shardId: bigint
  /** Id of the batch, ascending within the shard. */
  declare readonly batchId: bigint
  /** Index in the batch, starting at 0. */
  declare readonly batchIndex: number

  constructor(shardId: bigint, batchId: bigint, batchIndex: number) {
    this.shardId = shardId
    this.batchId = batchId
    this.batchIndex = batchIndex
  }

  /** Parses the result of `toString`. */
  static parse(text: string): RecordId {
    const match = /^(\d+)-(\d+)-(\d+)$/.exec(text)
    if (match === null) {
      throw new InvalidArgumentError(`"${text}" is not a record id (shard-batch-index)`, { kind: 'invalid_argument' })
    }
    return new RecordId(BigInt(match[1]!), BigInt(match[2]!), Number(match[3]))
  }

  /**
   * Whether the append skipped the record, because its idempotency key or sequence number was already stored. Only the
   * shard of such an id is known.
   */
  get isDuplicate(): boolean {
    return this.batchId === 0n && this.shardId !== 0n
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
