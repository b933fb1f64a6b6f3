/** Consumers: batches of a subscription, acknowledged by the application. */
import type { Readable } from 'node:stream'

import type { CallOptions } from './calls.js'
import { native } from './errors.js'
import { Emitter, eventOf, type ConsumerEvents, type ConsumerState } from './events.js'
import { callingHandler, runHandlers, type HandlerContext, type RunOptions } from './handlers.js'
import type { NativeBatch, NativeClient, NativeConsumer } from './native.js'
import type { ConsumerOptions } from './options.js'
import { ask, listen, onAbort, type KeepAlive } from './port.js'
import { ReceivedBatch, idColumn, type ReceivedRecord, type RecordId } from './record.js'
import { readableOf, type ReadableOptions } from './streams.js'
import { fromText, toText } from './values.js'

/** How long `stop` waits unless told otherwise, in milliseconds. */
const STOP_TIMEOUT_MS = 30_000
/** Events that come with another state. */
const STATE_CHANGES = ['connected', 'reconnecting', 'closed']

/** What a stopped consumer leaves behind. */
export interface StopReport {
  /** Acknowledgements that the server did not get; their records are delivered again. */
  unsentAcks: number
  /** The server confirmed the end. */
  clean: boolean
}

/** Counters of a consumer. */
export interface ConsumerStats {
  /** Batches received and not taken yet. */
  bufferedBatches: number
  /** Memory they take, in bytes. */
  bufferedBytes: number
  /** Acknowledgements that wait to be sent, in records. */
  unsentAcks: number
  /** Acknowledgements sent and not known to be safe, in records. */
  unconfirmedAcks: number
  /** Acknowledgements sent and dropped from memory for lack of room, in records. */
  forgottenAcks: number
  /** Records that came again. */
  redeliveredRecords: number
  /** Those of them that had been acknowledged. */
  redeliveredAckedRecords: number
  /** Batches that cannot be decoded. */
  unreadableBatches: number
  /** Handlers at work. */
  runningHandlers: number
  /** Tries of handlers that failed. */
  handlerFailures: number
  /** Sessions lost and tries failed. */
  reconnects: number
  /** Records that waited for the application longer than the ack timeout and were left to be delivered again. */
  overdueRecords: number
}

/** An async iterable of batches. Leaving the loop stops the consumer. Made by `client.consumer`. */
export class Consumer extends Emitter<ConsumerEvents> implements AsyncIterable<ReceivedBatch>, AsyncDisposable {
  /** The subscription that it consumes. */
  readonly subscription: string
  #native!: NativeConsumer
  #keepAlive: KeepAlive
  #ack!: (ids: BigUint64Array) => void
  #forgetSignal: (() => void) | undefined
  /** Not made in `start`: batches have a function from there, and would keep what this one uses. */
  #abort = () => void this.stop().catch(() => undefined)

  private constructor(subscription: string, keepAlive: KeepAlive) {
    super()
    this.subscription = subscription
    this.#keepAlive = keepAlive
  }

  /** @internal */
  static async start(
    client: NativeClient,
    keepAlive: KeepAlive,
    subscription: string,
    options: ConsumerOptions & CallOptions = {},
  ): Promise<Consumer> {
    const { signal, timeoutMs, ...settings } = options
    const consumer = new Consumer(subscription, keepAlive)
    const listener = listen(consumer, (consumer, text: string) => consumer.#hear(text))
    const text = toText(settings)
    const inner = await ask<NativeConsumer>(
      keepAlive,
      `consume subscription "${subscription}"`,
      { signal, timeoutMs },
      (...to) => client.consumer(...to, subscription, text, listener),
    )
    consumer.#native = inner
    // Not by the consumer itself: batches have this, and one that is kept would keep the consumer attached.
    const acker = inner.acker()
    consumer.#ack = (ids) => native(() => acker.ack(ids))
    // It may have been aborted while the consumer started.
    if (signal?.aborted) consumer.#abort()
    else if (signal) consumer.#forgetSignal = onAbort(signal, consumer.#abort)
    return consumer
  }

  /** Its name within the subscription. */
  get name(): string {
    return this.#native.name
  }

  /** Where it is in its life. */
  get state(): ConsumerState {
    return this.#native.state as ConsumerState
  }

  /** What it has counted. */
  get stats(): ConsumerStats {
    return fromText(this.#native.stats) as ConsumerStats
  }

  /** The next batch; `null` once the consumer is stopped. */
  async nextBatch(options?: CallOptions): Promise<ReceivedBatch | null> {
    const what = `consume subscription "${this.subscription}"`
    const batch = await ask<NativeBatch | null>(this.#keepAlive, what, options, (...to) =>
      this.#native.nextBatch(...to),
    )
    return batch ? ReceivedBatch.of(batch, this.#ack) : null
  }

  /**
   * Gives every batch to `handler` and acknowledges it when the handler has ended. Resolves when the consumer was stopped;
   * rejects with what ended it, or with the failure that stopped it, whose `cause` is what the handler has thrown.
   *
   * The options say how many handlers run at a time and what is done when one fails. Default: one, and the batch comes again
   * after the ack timeout.
   */
  run(handler: (batch: ReceivedBatch, context: HandlerContext) => unknown, options?: RunOptions): Promise<void> {
    return runHandlers(this.#native, this.#keepAlive, this.#ack, false, handler, options)
  }

  /** The same for single records, those of a batch one after the other. */
  runRecords(
    handler: (record: ReceivedRecord, context: HandlerContext) => unknown,
    options?: RunOptions,
  ): Promise<void> {
    const handle = (batch: ReceivedBatch, context: HandlerContext) => handler(batch.records[0]!, context)
    return runHandlers(this.#native, this.#keepAlive, this.#ack, true, handle, options)
  }

  /**
   * Takes no more batches until `resume`: `nextBatch` waits, and `run` calls no further handler. The consumer stays attached
   * and receives ahead as far as its options allow; what waits for longer than the ack timeout is delivered again.
   */
  pause(): void {
    this.#native.pause()
  }

  /** Goes on after `pause`. */
  resume(): void {
    this.#native.resume()
  }

  /**
   * Acknowledges records. Returns at once: acknowledgements are sent in batches, kept over reconnects, and flushed by
   * `stop`. What is not acknowledged in time is delivered again.
   */
  ack(records: RecordId | ReceivedRecord | Iterable<RecordId | ReceivedRecord>): void {
    const isList = typeof records === 'object' && records !== null && Symbol.iterator in records
    const list = isList ? [...records] : [records]
    this.#ack(idColumn(list.map((item) => ('id' in Object(item) ? (item as ReceivedRecord).id : (item as RecordId)))))
  }

  /** Resolves when all acknowledgements so far are sent. */
  async flushAcks(options?: CallOptions): Promise<void> {
    await ask(this.#keepAlive, 'flush acks', options, (...to) => this.#native.flushAcks(...to))
  }

  /**
   * Ends delivery, waits for handlers at work, flushes acknowledgements and leaves the subscription. Idempotent. Default timeout
   * 30 s.
   *
   * In a handler of this consumer it resolves at once, and the consumer leaves when the handler has ended. The report is complete when
   * `run` has ended.
   */
  stop({ timeoutMs = STOP_TIMEOUT_MS }: { timeoutMs?: number | undefined } = {}): Promise<StopReport> {
    // A signal that outlives many consumers must not collect them.
    this.#forgetSignal?.()
    const stopped = ask<StopReport>(this.#keepAlive, 'stop consumer', undefined, (to) =>
      this.#native.stop(to, timeoutMs),
    )
    const handler = callingHandler(this.#native)
    if (handler === undefined) return stopped
    const report: StopReport = { unsentAcks: this.stats.unsentAcks, clean: false }
    handler.leave(stopped.then((ended) => Object.assign(report, ended)))
    return Promise.resolve(report)
  }

  /**
   * The records as a stream, for `pipeline`; `record.ack()` acknowledges one. The end of the stream stops the consumer. For
   * batches instead: `Readable.from(consumer)`.
   */
  toReadable(options?: ReadableOptions): Readable {
    return readableOf({ nextBatch: () => this.nextBatch(), end: () => this.stop() }, options)
  }

  [Symbol.asyncIterator](): AsyncIterator<ReceivedBatch, undefined> {
    return {
      next: async () => {
        const value = await this.nextBatch()
        return value === null ? { done: true, value: undefined } : { done: false, value }
      },
      return: async () => {
        await this.stop()
        return { done: true, value: undefined }
      },
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.stop()
  }

  #hear(text: string): void {
    const [name, event] = eventOf(text) as [keyof ConsumerEvents, never]
    // Events of its start come before the application has it.
    if (this.#native === undefined) return
    this.tell(name, event)
    if (STATE_CHANGES.includes(name)) this.tell('state', name as ConsumerState)
    const { error } = event as ConsumerEvents['closed']
    if (name === 'closed' && error !== undefined) this.tell('error', error)
  }
}
