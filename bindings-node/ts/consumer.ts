/** Consumers, which receive and acknowledge the batches of a subscription. */
import type { Readable } from 'node:stream'

import { LATEST_DELIVERY, ackerOf, wrapAcker } from './acker.js'
import { ReceivedBatch, type Source } from './batch.js'
import type { CallOptions } from './calls.js'
import { conversionsOf, type CodecOption } from './codec.js'
import { Emitter, eventOf, type ConsumerEvents, type ConsumerState, type HandlerFailure } from './events.js'
import { leaveAtExit } from './exit.js'
import { logFailure } from './failures.js'
import { callingHandler, noteRejection, type Runner } from './handler-call.js'
import type { HandlerContext } from './handler-context.js'
import { runHandlers, type RunOptions } from './handlers.js'
import type { NativeBatch, NativeClient, NativeConsumer } from './native.js'
import type { ConsumerOptions } from './options.js'
import { ask, listen, onAbort, KeepAlive } from './port.js'
import { idColumn, type RecordId } from './record-id.js'
import { BatchRecord, type ReceivedRecord } from './record.js'
import { onSignal } from './signals.js'
import { readableOf, type ReadableOptions } from './streams.js'
import type { Tracing } from './tracing.js'
import { fromText, refuse, toText } from './values.js'
import { warnOfUnknown } from './warnings.js'

/** Default timeout of `stop`, in milliseconds. */
const STOP_TIMEOUT_MS = 30_000
/** Events that change the consumer's state. */
const STATE_CHANGES = ['connected', 'reconnecting', 'closed']

type Records = RecordId | ReceivedRecord | Iterable<RecordId | ReceivedRecord>

/** The result of stopping a consumer. */
export interface StopReport {
  /** Acknowledgements that the server did not receive. Their records are redelivered. */
  unsentAcks: number
  /** Whether the server confirmed the stop. */
  clean: boolean
  /** Handlers that were overdue or did not finish in time, if there were any. They may still be running. */
  unfinishedHandlers?: number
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
  /** Handler calls that have begun and not ended, including overdue ones. */
  runningHandlers: number
  /** Handler calls that still run after their time limit. */
  overdueHandlers: number
  /** Failed handler calls. */
  handlerFailures: number
  /** Lost sessions and failed connection attempts. */
  reconnects: number
  /** Records that stayed in the buffer beyond the ack timeout and were left for redelivery. */
  overdueRecords: number
}

/**
 * Receives the records of a subscription, returned by `client.consumer`. `T` is the type of its codec. `runRecords` is
 * the recommended way to process them.
 */
export class Consumer<T = unknown>
  extends Emitter<ConsumerEvents>
  implements AsyncIterable<ReceivedBatch<T>>, AsyncDisposable
{
  /** Id of the subscription. */
  readonly subscription: string
  #native!: NativeConsumer
  #keepAlive: KeepAlive
  #tracing: Tracing | undefined
  #source!: Source
  #forgetProcessSignals: (() => void) | undefined
  #forgetExit: (() => void) | undefined
  #forgetSignal: (() => void) | undefined
  /** Not a closure in `start`: the listener is a closure from that scope, which would keep the consumer alive. */
  #abort = () => void this.stop().catch(() => undefined)

  private constructor(subscription: string, keepAlive: KeepAlive, tracing: Tracing | undefined) {
    super()
    this.#tracing = tracing
    this.subscription = subscription
    this.#keepAlive = keepAlive
  }

  /** @internal */
  static async start<T>(
    client: NativeClient,
    keepAlive: KeepAlive,
    tracing: Tracing | undefined,
    subscription: string,
    options: ConsumerOptions & CodecOption<T> & CallOptions = {},
  ): Promise<Consumer<T>> {
    const { signal, timeoutMs, codec, ...settings } = options
    const decode = conversionsOf(codec)?.decode
    const consumer = new Consumer<T>(subscription, keepAlive, tracing)
    const listener = listen(consumer, (consumer, text: string) => consumer.#hear(text))
    const text = toText(settings)
    const inner = await ask<NativeConsumer>(
      keepAlive,
      `consume subscription "${subscription}"`,
      { signal, timeoutMs },
      (...to) => client.consumer(...to, subscription, text, listener),
    )
    consumer.#native = inner
    consumer.#forgetExit = leaveAtExit(inner)
    consumer.#source = { acker: wrapAcker(inner.acker(), noteRejection), decode }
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

  /**
   * Resolves with the next batch, or `null` once the consumer is stopped.
   *
   * Prefer `runRecords`, which acknowledges, retries and extends the ack timeout for you. Pull batches if your own loop
   * must decide when to acknowledge, or ends once it has caught up. The consumer options `batchMaxRecords`,
   * `batchMaxBytes` and `batchMaxWaitMs` set the size of the batches.
   */
  async nextBatch(options?: CallOptions): Promise<ReceivedBatch<T> | null> {
    warnOfUnknown('nextBatch', options)
    const what = `consume subscription "${this.subscription}"`
    const received = await ask<NativeBatch | null>(this.#keepAlive, what, options, (...to) =>
      this.#native.nextBatch(...to),
    )
    if (!received) return null
    const batch = ReceivedBatch.of<T>(received, this.#source)
    const validation = ReceivedBatch.validate(batch)
    if (validation !== undefined) await validation
    return batch
  }

  /**
   * Calls `handler` for every batch and acknowledges the batch when the handler succeeds.
   *
   * Prefer `runRecords`, which retries and acknowledges each record on its own. Use `run` if the handler works on whole
   * batches, as a bulk insert does. `batchMaxRecords`, `batchMaxBytes` and `batchMaxWaitMs` set their size.
   *
   * Resolves when the consumer is stopped, or with `untilCaughtUp` when no record is left. Rejects with the error that
   * ended the consumer. If a handler failure stopped it, the error's `cause` is the handler's exception.
   *
   * The options set the concurrency and the failure policy. By default one handler runs at a time, and a failed batch
   * is logged and redelivered after a back-off. Handlers see the `AsyncLocalStorage` context of this call.
   *
   * A handler that could never run, such as a generator function, is refused with `InvalidArgumentError`.
   */
  run(handler: (batch: ReceivedBatch<T>, context: HandlerContext) => unknown, options?: RunOptions<T>): Promise<void> {
    return runHandlers(this.#runner(), false, handler, options)
  }

  /**
   * Calls `handler` for every record and acknowledges the record when the handler succeeds. This is the recommended way
   * to process a subscription.
   *
   * The options and the result are those of `run`. Concurrent handlers share a batch, as far as the order of keys
   * allows.
   *
   * A record that the codec refuses does not reach the handler. It is not retried, and `onError` applies.
   */
  runRecords(
    handler: (record: ReceivedRecord<T>, context: HandlerContext) => unknown,
    options?: RunOptions<T>,
  ): Promise<void> {
    return runHandlers(this.#runner(), true, handler, options)
  }

  #runner(): Runner {
    return {
      consumer: this.#native,
      subscription: this.subscription,
      keepAlive: this.#keepAlive,
      source: this.#source,
      tracing: this.#tracing,
      report: (failure, nextStep) => this.#report(failure, nextStep),
    }
  }

  #report(failure: HandlerFailure, nextStep: string | undefined): void {
    const { subscription } = this
    try {
      if (!this.emit('failure', failure)) logFailure('the handler', subscription, failure, nextStep)
    } catch (error) {
      logFailure('the handler', subscription, failure, nextStep)
      logFailure('a failure listener', subscription, { ...failure, error })
    }
  }

  /**
   * Pauses delivery until `resume`: `nextBatch` waits, and `run` starts no further handler call or retry.
   *
   * The consumer stays attached and prefetches up to its limits. After the ack timeout, its records go to another
   * consumer, if there is one.
   */
  pause(): void {
    this.#native.pause()
  }

  /** Resumes delivery after `pause`. */
  resume(): void {
    this.#native.resume()
  }

  /** Whether delivery is paused. */
  get isPaused(): boolean {
    return this.#native.isPaused
  }

  /**
   * Acknowledges records and returns immediately.
   *
   * Acknowledgements are sent in batches, survive reconnects and are flushed by `stop`. Records that are not
   * acknowledged in time are redelivered. Records that were nacked or rejected in this delivery are skipped.
   */
  ack(records: Records): void {
    for (const [ids, delivery] of columnsOf(records)) ackerOf(this.#source).ack(ids, delivery)
  }

  /** Like `record.nack`, for records or their ids. */
  nack(records: Records, delayMs?: number): void {
    for (const [ids, delivery] of columnsOf(records)) ackerOf(this.#source).nack(ids, delivery, delayMs)
  }

  /** Like `record.postpone`, for records or their ids. */
  postpone(records: Records, delayMs: number): void {
    for (const [ids, delivery] of columnsOf(records)) ackerOf(this.#source).postpone(ids, delivery, delayMs)
  }

  /** Like `record.extend`, for records or their ids. */
  extend(records: Records): void {
    for (const [ids, delivery] of columnsOf(records)) ackerOf(this.#source).extend(ids, delivery)
  }

  /** Like `record.reject`, for records or their ids. */
  reject(records: Records, reason: unknown): void {
    for (const [ids, delivery] of columnsOf(records)) ackerOf(this.#source).reject(ids, delivery, reason)
  }

  /** Resolves when all earlier acknowledgements have been sent. */
  async flushAcks(options?: CallOptions): Promise<void> {
    warnOfUnknown('flushAcks', options)
    await ask(this.#keepAlive, 'flush acks', options, (...to) => this.#native.flushAcks(...to))
  }

  /**
   * Stops delivery, waits for running handlers, flushes acknowledgements and leaves the subscription. Idempotent. The
   * default timeout is 30 s. Unless `stopWaitsForCalls` is false, it also waits for a call that outlasts it.
   *
   * Inside a handler of this consumer it resolves immediately, and the consumer leaves after the handler ends. The
   * report is then final once `run` has settled.
   */
  stop(options: { timeoutMs?: number | undefined } = {}): Promise<StopReport> {
    warnOfUnknown('stop', options, ['timeoutMs'])
    const { timeoutMs = STOP_TIMEOUT_MS } = options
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
   * Shuts the consumer down gracefully at the next SIGTERM or SIGINT, within `timeoutMs` (default 30 s). Returns the
   * consumer.
   *
   * No further handler starts, and `run` resolves when the running ones have finished. A loop over the consumer ends,
   * and can still acknowledge its last batch. Close the client afterwards. A second signal ends the process. If the
   * process sends that signal itself, as NestJS does, the consumer finishes first.
   */
  stopOnSignal(options: { timeoutMs?: number | undefined } = {}): this {
    warnOfUnknown('stopOnSignal', options, ['timeoutMs'])
    const { timeoutMs = STOP_TIMEOUT_MS } = options
    if (typeof timeoutMs !== 'number' || !(timeoutMs >= 0)) {
      throw refuse(`timeoutMs: ${String(timeoutMs)} is not a valid number of milliseconds`)
    }
    this.#forgetProcessSignals?.()
    if (this.state !== 'closed') this.#forgetProcessSignals = onSignal(() => this.#native.drain(timeoutMs))
    return this
  }

  /**
   * Returns the records as a `Readable`, for `pipeline`. Acknowledge each with `record.ack()`.
   *
   * Prefer `runRecords`, unless the destination is a Node.js stream.
   *
   * Destroying the stream stops the consumer. After the signal of `stopOnSignal`, the stream ends, and the consumer
   * stops once its records have an outcome. For a stream of batches, use `Readable.from(consumer)`.
   */
  toReadable(options?: ReadableOptions): Readable {
    const end = async (): Promise<unknown> => (readable.readableEnded ? void this.#stopWhenFinished() : this.stop())
    const readable = readableOf({ nextBatch: () => this.nextBatch(), end }, options)
    return readable
  }

  /** The destination of a stream may still have records. It keeps the process alive itself while it works on them. */
  #stopWhenFinished(): void {
    const background = new KeepAlive()
    background.holds = false
    ask(background, 'finish records', undefined, (to) => this.#native.pulledFinished(to)).then(this.#abort, this.#abort)
  }

  /**
   * Iterates over the batches. Leaving the loop stops the consumer.
   *
   * Prefer `runRecords`, unless your own loop must decide when to acknowledge each batch.
   */
  [Symbol.asyncIterator](): AsyncIterator<ReceivedBatch<T>, undefined> {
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
    if (name === 'closed') {
      this.#forgetProcessSignals?.()
      this.#forgetExit?.()
    }
    this.tell(name, event)
    if (STATE_CHANGES.includes(name)) this.tell('state', name as ConsumerState)
    const { error } = event as ConsumerEvents['closed']
    if (name === 'closed' && error !== undefined) this.tell('error', error)
  }
}

/** Returns the ids as columns, one for each run of records from the same delivery. */
function columnsOf(records: Records): [ids: BigUint64Array, delivery: number][] {
  const isList = typeof records === 'object' && records !== null && Symbol.iterator in records
  const list = isList ? [...records] : [records]
  let run: { ids: RecordId[]; delivery: number } = { ids: [], delivery: LATEST_DELIVERY }
  const runs = [run]
  for (const item of list) {
    const delivery = item instanceof BatchRecord ? BatchRecord.deliveryOf(item) : LATEST_DELIVERY
    if (run.ids.length === 0) run.delivery = delivery
    else if (run.delivery !== delivery) runs.push((run = { ids: [], delivery }))
    run.ids.push('id' in Object(item) ? (item as ReceivedRecord).id : (item as RecordId))
  }
  return runs.map(({ ids, delivery }) => [idColumn(ids), delivery])
}
