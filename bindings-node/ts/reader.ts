/** Readers: batches of a shard, a stream or a key, without a subscription. */
import type { Readable } from 'node:stream'

import type { CallOptions } from './calls.js'
import type { NativeBatch, NativeReader } from './native.js'
import { ask, type KeepAlive } from './port.js'
import { StreamPosition } from './position.js'
import { ReceivedBatch } from './record.js'
import { readableOf, type ReadableOptions } from './streams.js'
import { fromText, refuse } from './values.js'

/** Records of a shard that a reader passed over because they are not there any more. */
export interface ReadGap {
  /** The shard. */
  shardId: bigint
  /** They were trimmed or outlived their retention, the server lost them, it may not read them, or it does not say. */
  kind: 'trimmed' | 'lost' | 'forbidden' | 'unknown'
  /** The first batch that is missing, if that is known. */
  firstBatch?: bigint
  /** The last batch that is missing, if that is known. */
  lastBatch?: bigint
}

/** What all readers have. */
abstract class Reading implements AsyncDisposable {
  #native: NativeReader
  #keepAlive: KeepAlive

  protected constructor()
  /** @internal */
  protected constructor(inner: NativeReader, keepAlive: KeepAlive)
  protected constructor(inner?: NativeReader, keepAlive?: KeepAlive) {
    this.#native = inner!
    this.#keepAlive = keepAlive!
  }

  /** @internal */
  static of<R extends Reading>(Class: { prototype: R }, inner: NativeReader, keepAlive: KeepAlive): R {
    return new (Class as unknown as new (inner: NativeReader, keepAlive: KeepAlive) => R)(inner, keepAlive)
  }

  /**
   * Behind every batch that was read. A reader opened `from` it goes on there, also in another process: keep its text.
   */
  get position(): StreamPosition {
    return new StreamPosition(this.#native.position)
  }

  /** What was missing so far and was passed over: the newest 100, oldest first. */
  get gaps(): ReadGap[] {
    return fromText(this.#native.gaps) as ReadGap[]
  }

  /** How many gaps there were so far. */
  get gapCount(): number {
    return this.#native.gapCount
  }

  /** @internal */
  protected get idOnServer(): string | undefined {
    return this.#native.readerId ?? undefined
  }

  /** Up to `maxBatches` batches. @internal */
  protected async batches(maxBatches: number, options?: CallOptions): Promise<ReceivedBatch[]> {
    if (!Number.isInteger(maxBatches) || maxBatches < 1) throw refuse(`${maxBatches} batches cannot be read`)
    const batches = await ask<NativeBatch[]>(this.#keepAlive, 'read', options, (...to) =>
      this.#native.read(...to, maxBatches),
    )
    return batches.map((batch) => ReceivedBatch.of(batch))
  }

  /** Ends a pending read, too. Idempotent. */
  async close(): Promise<void> {
    await ask(this.#keepAlive, 'close reader', undefined, (to) => this.#native.close(to))
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.close()
  }
}

/** An async iterable of batches. Leaving the loop closes it. */
export abstract class Reader extends Reading implements AsyncIterable<ReceivedBatch> {
  /** The next batch; `null` at the end (`until`, `maxBatches`) and after `close`. */
  async nextBatch(options?: CallOptions): Promise<ReceivedBatch | null> {
    const [batch] = await this.batches(1, options)
    return batch ?? null
  }

  /** Waits for the next batch and gives it with those that are there already, up to `maxBatches`; none at the end. */
  read(maxBatches: number, options?: CallOptions): Promise<ReceivedBatch[]> {
    return this.batches(maxBatches, options)
  }

  /** The records as a stream, for `pipeline`. Its end closes the reader. For batches instead: `Readable.from(reader)`. */
  toReadable(options?: ReadableOptions): Readable {
    return readableOf({ nextBatch: () => this.nextBatch(), end: () => this.close() }, options)
  }

  [Symbol.asyncIterator](): AsyncIterator<ReceivedBatch, undefined> {
    return {
      next: async () => {
        const value = await this.nextBatch()
        return value === null ? { done: true, value: undefined } : { done: false, value }
      },
      return: async () => {
        await this.close()
        return { done: true, value: undefined }
      },
    }
  }
}

/** Reads one shard in order. Made by `client.shardReader` and `client.singleShardReader`. */
export class ShardReader extends Reader {}
/** Reads all shards of a stream; ordered within each shard. Made by `client.streamReader`. */
export class StreamReader extends Reader {}
/** Reads the records of one key in order. Made by `client.keyReader`. */
export class KeyReader extends Reader {}

/**
 * Reads one shard at the pace of the application: each `read` is one question to the server, which keeps the reader. For all
 * else a `ShardReader` is faster. `close` deletes it on the server. Made by `client.polledReader`.
 */
export class PolledReader extends Reading {
  /** The id that the server knows the reader by now; another one after it had to be created anew. */
  get readerId(): string | undefined {
    return this.idOnServer
  }

  /** Up to `maxBatches` batches (default 1); none when nothing came within the reader's `timeoutMs`. */
  read(maxBatches = 1, options?: CallOptions): Promise<ReceivedBatch[]> {
    return this.batches(maxBatches, options)
  }
}
