/** Readers, which read the batches of a shard, stream or key without a subscription. */
import type { Readable } from 'node:stream'

import { ReceivedBatch, type Source } from './batch.js'
import type { CallOptions } from './calls.js'
import { ClosedError } from './errors.js'
import { HandleSignal } from './handle-signal.js'
import type { NativeBatch, NativeReader } from './native.js'
import { ask, type KeepAlive } from './port.js'
import { LoopPosition, StreamPosition } from './position.js'
import type { ReceivedRecord } from './record.js'
import { readableOf, recordsIn, type ReadableOptions } from './streams.js'
import { fromText, refuse } from './values.js'
import { warnOfUnknown } from './warnings.js'

/** Records of a shard that a reader skipped because they are no longer available. */
export interface ReadGap {
  /** Id of the shard. */
  shardId: bigint
  /** The cause: trimming or retention, data loss on the server, denied access, or none reported. */
  kind: 'trimmed' | 'lost' | 'forbidden' | 'unknown'
  /** The first missing batch, if known. */
  firstBatch?: bigint
  /** The last missing batch, if known. */
  lastBatch?: bigint
}

/** Base class of all readers. Aborting the `signal` of its options closes a reader, and its reads then reject. */
abstract class Reading<T> implements AsyncDisposable {
  #native: NativeReader
  #keepAlive: KeepAlive
  #signal: HandleSignal
  #source: Source
  #records: AsyncIterableIterator<ReceivedRecord<T>> | undefined
  #loop: LoopPosition | undefined
  #isClosed = false

  protected constructor()
  /** @internal */
  protected constructor(inner: NativeReader, keepAlive: KeepAlive, source: Source, signal?: AbortSignal)
  protected constructor(inner?: NativeReader, keepAlive?: KeepAlive, source?: Source, signal?: AbortSignal) {
    this.#source = source!
    this.#native = inner!
    this.#keepAlive = keepAlive!
    this.#signal = new HandleSignal('read', signal, () => this.#end())
  }

  /** @internal */
  static of<R extends Reading<unknown>>(
    Class: { prototype: R },
    inner: NativeReader,
    keepAlive: KeepAlive,
    source: Source,
    signal?: AbortSignal,
  ): R {
    return new (Class as unknown as new (...parts: unknown[]) => R)(inner, keepAlive, source, signal)
  }

  /** The position after the last batch or record returned. Pass its text as `from` to resume, in any process. */
  get position(): StreamPosition {
    return new StreamPosition(this.#loop?.text ?? this.#native.position)
  }

  /** The last 100 gaps that the reader skipped, oldest first. */
  get gaps(): ReadGap[] {
    return fromText(this.#native.gaps) as ReadGap[]
  }

  /** Total number of gaps so far. */
  get gapCount(): number {
    return this.#native.gapCount
  }

  /** @internal */
  protected get idOnServer(): string | undefined {
    return this.#native.readerId ?? undefined
  }

  /** Up to `maxBatches` batches. @internal */
  protected batches(maxBatches: number, options?: CallOptions): Promise<ReceivedBatch<T>[]> {
    // The position must not pass records that a loop has yet to return.
    if (this.#loop?.unread === 0) this.#loop = undefined
    return this.#read(maxBatches, options)
  }

  /** The iterator that all loops over single records share. @internal */
  protected singleRecords(): AsyncIterableIterator<ReceivedRecord<T>> {
    if (this.#isClosed) {
      const remedy = 'to continue, open another with { from: reader.position }'
      throw new ClosedError(`the reader is closed, which leaving a loop over it also does; ${remedy}`, {
        kind: 'closed',
      })
    }
    const nextBatch = async () => {
      const loop = (this.#loop ??= new LoopPosition(this.position))
      const [batch] = await this.#read(1)
      loop.unread += batch?.records.length ?? 0
      // A concurrent read of batches may have dropped it.
      this.#loop = loop
      return batch ?? null
    }
    return (this.#records ??= recordsIn({ nextBatch, end: () => this.close() }, ({ id }) => this.#loop?.pass(id)))
  }

  async #read(maxBatches: number, options?: CallOptions): Promise<ReceivedBatch<T>[]> {
    if (!Number.isInteger(maxBatches) || maxBatches < 1) throw refuse(`${maxBatches} batches cannot be read`)
    warnOfUnknown('a read', options)
    const received = await this.#signal.read(() =>
      ask<NativeBatch[]>(this.#keepAlive, 'read', options, (...to) => this.#native.read(...to, maxBatches)),
    )
    const batches = received.map((batch) => ReceivedBatch.of<T>(batch, this.#source))
    if (this.#source.decode?.validations) await Promise.all(batches.map(ReceivedBatch.validate))
    return batches
  }

  /** Closes the reader and ends any pending read. Idempotent. */
  async close(): Promise<void> {
    this.#isClosed = true
    this.#signal.forget()
    await this.#end()
  }

  async #end(): Promise<void> {
    await ask(this.#keepAlive, 'close reader', undefined, (to) => this.#native.close(to))
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.close()
  }
}

/** Loop over `records()`, or over the reader itself for whole batches. Leaving either loop closes the reader. */
export abstract class Reader<T = unknown> extends Reading<T> implements AsyncIterable<ReceivedBatch<T>> {
  /**
   * Iterates over the records. The loop waits for new ones, unless the reader has an end such as `until: 'latest'`.
   *
   * `position` is after the last record returned, also if you leave the loop within a batch. Throws `ClosedError` if
   * the reader is closed.
   */
  records(): AsyncIterableIterator<ReceivedRecord<T>> {
    return this.singleRecords()
  }

  /** Resolves with the next batch, or `null` once `until` or `maxBatches` is reached or the reader is closed. */
  async nextBatch(options?: CallOptions): Promise<ReceivedBatch<T> | null> {
    const [batch] = await this.batches(1, options)
    return batch ?? null
  }

  /** Waits for a batch and resolves with up to `maxBatches` available batches. The array is empty at the end. */
  read(maxBatches: number, options?: CallOptions): Promise<ReceivedBatch<T>[]> {
    return this.batches(maxBatches, options)
  }

  /**
   * Returns the records as a `Readable`, for `pipeline`. Ending the stream closes the reader. For a stream of batches,
   * use `Readable.from(reader)`.
   */
  toReadable(options?: ReadableOptions): Readable {
    return readableOf({ nextBatch: () => this.nextBatch(), end: () => this.close() }, options)
  }

  [Symbol.asyncIterator](): AsyncIterator<ReceivedBatch<T>, undefined> {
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
export class ShardReader<T = unknown> extends Reader<T> {}
/** Reads all shards of a stream; ordered within each shard. Made by `client.streamReader`. */
export class StreamReader<T = unknown> extends Reader<T> {}
/** Reads the records of one key in order. Made by `client.keyReader`. */
export class KeyReader<T = unknown> extends Reader<T> {}

/**
 * Reads one shard by polling a server-side reader, once per `read`. Returned by `client.polledReader`.
 *
 * `close` deletes the reader on the server. A `ShardReader` is faster if you do not need polling.
 */
export class PolledReader<T = unknown> extends Reading<T> {
  /** The reader's current id on the server. It changes when the reader is recreated. */
  get readerId(): string | undefined {
    return this.idOnServer
  }

  /**
   * Resolves with up to `maxBatches` batches (default 1), or none if nothing arrives within the reader's `timeoutMs`.
   */
  read(maxBatches = 1, options?: CallOptions): Promise<ReceivedBatch<T>[]> {
    return this.batches(maxBatches, options)
  }
}
