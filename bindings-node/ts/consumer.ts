/** Consumers, which receive and acknowledge the batches of a subscription. */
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

/** Default timeout of `stop`, in milliseconds. */
const STOP_TIMEOUT_MS = 30_000
/** Events that change the consumer's state. */
const STATE_CHANGES = ['connected', 'reconnecting', 'closed']

/** The result of stopping a consumer. */
export interface StopReport {
  /** Acknowledgements that the server did not receive. Their records are redelivered. */
  unsentAcks: number
  /** Whether the server confirmed the stop. */
  clean: boolean
}

/** Counters of a consumer. */
export interface ConsumerStats {
  /** Batches received but not yet returned to the application. */
  bufferedBatches: number
  /** Size of the buffered batches, in bytes. */
  bufferedBytes: number
  /** Acknowledgements waiting to be sent, in records. */
  unsentAcks: number
  /** Acknowledgements sent but not confirmed, in records. */
  unconfirmedAcks: number
  /** Acknowledgements sent and then dropped from memory because the buffer was full, in records. */
  forgottenAcks: number
  /** Redelivered records. */
  redeliveredRecords: number
  /** Redelivered records that had already been acknowledged. */
  redeliveredAckedRecords: number
  /** Batches that cannot be decoded. */
  unreadableBatches: number
  /** Handlers that are running. */
  runningHandlers: number
  /** Failed handler attempts. */
  handlerFailures: number
  /** Lost sessions and failed connection attempts. */
  reconnects: number
  /** Records that stayed in the buffer beyond the ack timeout and were left for redelivery. */
  overdueRecords: number
}

/**
 * An async iterable of a subscription's batches, returned by `client.consumer`. Leaving the loop stops the consumer.
 */
export class Consumer extends Emitter<ConsumerEvents> implements AsyncIterable<ReceivedBatch>, AsyncDisposable {
  /** Id of the subscription. */
  readonly subscription: string
  #native!: NativeConsumer
  #keepAlive: KeepAlive
  #ack!: (ids: BigUint64Array) => void
  #forgetSignal: (() => void) | undefined
  /** Not a closure in `start`: batches hold a closure from that scope, which would keep the consumer alive. */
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
    // Batches hold this function. It must not reference the consumer, or a retained batch would keep it attached.
    const acker = inner.acker()
    consumer.#ack = (ids) => native(() => acker.ack(ids))
    // It may have been aborted while the consumer started.
    if (signal?.aborted) consumer.#abort()
    else if (signal) consumer.#forgetSignal = onAbort(signal, consumer.#abort)
    return consumer
  }

  /** The consumer's name within the subscription. */
  get name(): string {
    return this.#native.name
  }

  /** The current state. */
  get state(): ConsumerState {
    return this.#native.state as ConsumerState
  }

  /** The consumer's counters. */
  get stats(): ConsumerStats {
    return fromText(this.#native.stats) as ConsumerStats
  }

  /** Resolves with the next batch, or `null` once the consumer is stopped. */
  async nextBatch(options?: CallOptions): Promise<ReceivedBatch | null> {
    const what = `consume subscription "${this.subscription}"`
    const batch = await ask<NativeBatch | null>(this.#keepAlive, what, options, (...to) =>
      this.#native.nextBatch(...to),
    )
    return batch ? ReceivedBatch.of(batch, this.#ack) : null
  }

  /**
   * Calls `handler` for every batch and acknowledges the batch when the handler succeeds.
   *
   * Resolves when the consumer is stopped, and rejects with the error that ended it. If a handler failure stopped it,
   * the error's `cause` is the handler's exception.
   *
   * The options set the concurrency and the failure policy. By default one handler runs at a time, and a failed batch
   * is redelivered after the ack timeout.
   */
  run(handler: (batch: ReceivedBatch, context: HandlerContext) => unknown, options?: RunOptions): Promise<void> {
    return runHandlers(this.#native, this.#keepAlive, this.#ack, false, handler, options)
  }

  /** Like `run`, but calls `handler` for each record. The records of a batch are handled one at a time. */
  runRecords(
    handler: (record: ReceivedRecord, context: HandlerContext) => unknown,
    options?: RunOptions,
  ): Promise<void> {
    const handle = (batch: ReceivedBatch, context: HandlerContext) => handler(batch.records[0]!, context)
    return runHandlers(this.#native, this.#keepAlive, this.#ack, true, handle, options)
  }

  /**
   * Pauses delivery until `resume`: `nextBatch` waits, and `run` starts no handlers.
   *
   * The consumer stays attached and prefetches up to its limits. Records that wait beyond the ack timeout are
   * redelivered.
   */
  pause(): void {
    this.#native.pause()
  }

  /** Resumes delivery after `pause`. */
  resume(): void {
    this.#native.resume()
  }

  /**
   * Acknowledges records and returns immediately.
   *
   * Acknowledgements are sent in batches, survive reconnects and are flushed by `stop`. Records that are not
   * acknowledged in time are redelivered.
   */
  ack(records: RecordId | ReceivedRecord | Iterable<RecordId | ReceivedRecord>): void {
    const isList = typeof records === 'object' && records !== null && Symbol.iterator in records
    const list = isList ? [...records] : [records]
    this.#ack(idColumn(list.map((item) => ('id' in Object(item) ? (item as ReceivedRecord).id : (item as RecordId)))))
  }

  /** Resolves when all earlier acknowledgements have been sent. */
  async flushAcks(options?: CallOptions): Promise<void> {
    await ask(this.#keepAlive, 'flush acks', options, (...to) => this.#native.flushAcks(...to))
  }

  /**
   * Stops delivery, waits for running handlers, flushes acknowledgements and leaves the subscription. Idempotent. The
   * default timeout is 30 s.
   *
   * Inside a handler of this consumer it resolves immediately, and the consumer leaves after the handler ends. The
   * report is then final once `run` has settled.
   */
  stop({ timeoutMs = STOP_TIMEOUT_MS }: { timeoutMs?: number | undefined } = {}): Promise<StopReport> {
    // A long-lived signal must not keep stopped consumers in memory.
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
   * Returns the records as a `Readable`, for `pipeline`. Acknowledge each with `record.ack()`.
   *
   * Ending the stream stops the consumer. For a stream of batches, use `Readable.from(consumer)`.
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
    // Events during the start arrive before the application can listen.
    if (this.#native === undefined) return
    this.tell(name, event)
    if (STATE_CHANGES.includes(name)) this.tell('state', name as ConsumerState)
    const { error } = event as ConsumerEvents['closed']
    if (name === 'closed' && error !== undefined) this.tell('error', error)
  }
}
