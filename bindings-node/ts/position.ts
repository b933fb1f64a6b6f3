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
