/** The `StreamPosition` class. */
import { inspect } from 'node:util'

import { native } from './errors.js'
import { binding, type NativePosition } from './native.js'
import { RecordId, idColumn } from './record-id.js'

/**
 * A reader's position: for each shard, the last record read or the start offset.
 *
 * Its text is one line that you can store. Pass the position or its text as `from` to resume, in any process or
 * language.
 */
export class StreamPosition {
  #native: NativePosition

  /** Parses the text form. The default is the start of the stream. */
  constructor(text = '') {
    this.#native = native(() => new binding.NativePosition(text))
  }

  /** The ids of the shards in this position, in ascending order. Other shards are read from their oldest record. */
  get shards(): bigint[] {
    return this.#native.shards
  }

  /** Returns the id of the last record read from a shard. */
  lastRead(shardId: bigint): RecordId | undefined {
    const text = native(() => this.#native.lastRead(shardId))
    return text === null ? undefined : RecordId.parse(text)
  }

  /**
   * Marks the record and all earlier records of its shard as read. Use it to stop in the middle of a batch. A position
   * never moves backwards.
   */
  advance(id: RecordId): void {
    native(() => this.#native.advance(idColumn([id])))
  }

  toString(): string {
    return this.#native.text
  }

  /** Formats the position for `console.log`. @internal */
  [inspect.custom](): string {
    return `StreamPosition '${this}'`
  }

  toJSON(): string {
    return this.toString()
  }
}

/** The position of a loop over single records. Its reader is ahead by the rest of a batch. @internal */
export class LoopPosition {
  /** The number of records that the loop has read and not yet returned. */
  unread = 0
  readonly #position: StreamPosition
  /** Applied only when the shard changes, which saves a native call per record. */
  #last: RecordId | undefined

  constructor(start: StreamPosition) {
    this.#position = start
  }

  /** Notes that the loop has returned a record. */
  pass(id: RecordId): void {
    if (this.#last !== undefined && this.#last.shardId !== id.shardId) this.#position.advance(this.#last)
    this.#last = id
    this.unread -= 1
  }

  get text(): string {
    if (this.#last !== undefined) this.#position.advance(this.#last)
    return String(this.#position)
  }
}
