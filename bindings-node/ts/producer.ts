/** Producers. Batching, ordering, retries and flow control are in the core. */
import type { Writable } from 'node:stream'
import { setImmediate as nextTurn } from 'node:timers/promises'

import { addBulkAnnotations, addAnnotations, type BulkAnnotations } from './annotations.js'
import { checkBulkOptions, checkOptions } from './append-options.js'
import { AppendQueue } from './append-queue.js'
import type { CallOptions } from './calls.js'
import { conversionsOf, type CodecOption } from './codec.js'
import { OverloadedError, fromNative, native, type HStreamError } from './errors.js'
import { Emitter, eventOf, type BatchReport, type ProducerEvents } from './events.js'
import { log } from './logger.js'
import type { Appended, InvalidRecord, NativeClient, NativeProducer } from './native.js'
import type { ProducerOptions } from './options.js'
import {
  Outbox,
  addSequences,
  ready,
  readyMany,
  readyWith,
  sequenceOf,
  settle,
  type AppendOptions,
  type BulkAttributes,
  type Fields,
  type Payload,
  type Ready,
} from './outbox.js'
import { PendingAppends, Failure, type Outcome, idOf, outcomesOf, storedIds } from './outcome.js'
import { ask, checkLimits, listen, watchLimits, type KeepAlive } from './port.js'
import type { ReceivedRecord, RecordId } from './record.js'
import { writableOf, type PayloadSink, type WritableOptions } from './streams.js'
import type { Tracing } from './tracing.js'
import { countUnresolved } from './unresolved.js'
import { messageOf, refuse, toText } from './values.js'
import { warnOfUnknown } from './warnings.js'

/** Default timeout of `close`, in milliseconds. */
const CLOSE_TIMEOUT_MS = 30_000

type BulkOptions = BulkAttributes & BulkAnnotations & { sequences?: ArrayLike<number | bigint> | undefined }

const ignore = () => undefined

/** The producers whose outbox waits for the end of this turn of the event loop. */
const scheduled = new Set<Producer<any>>()

/** The outcome of a producer's records, returned by `close`. */
export interface CloseReport {
  /** Records stored. */
  acknowledged: number
  /** Records that failed. Their promises have the errors. */
  failed: number
  /** Records still unresolved at the timeout. They may be stored. */
  unresolved: number
}

/** Appends records to one stream, in order within each shard. Returned by `client.producer`. `T` is the type of its codec. */
export class Producer<T = Payload | Fields> extends Emitter<ProducerEvents> implements AsyncDisposable {
  /** Name of the stream. */
  readonly stream: string
  #native!: NativeProducer
  #keepAlive: KeepAlive
  #tracing: Tracing | undefined
  #ready = ready
  #queue: AppendQueue
  #outbox = new Outbox()
  #pendingAppends = new PendingAppends()
  #isScheduled = false
  #isFull = false
  /** Whether an `error` listener has ever stood in for the handler of a promise. */
  #hasWatched = false
  /** Number of records that were rejected before they reached the core. */
  #invalid = 0
  #lastRefusal: unknown
  #closing: Promise<CloseReport> | undefined

  private constructor(stream: string, keepAlive: KeepAlive, tracing: Tracing | undefined) {
    super()
    this.#tracing = tracing
    this.stream = stream
    this.#keepAlive = keepAlive
    this.#queue = new AppendQueue({
      stream,
      keepAlive,
      closed: 'producer',
      drained: () => this.#isFull || this.tell('drain', undefined),
      dropped: (error) => this.#drop(error),
    })
  }

  /** @internal */
  static async open<T>(
    client: NativeClient,
    keepAlive: KeepAlive,
    tracing: Tracing | undefined,
    stream: string,
    options: ProducerOptions & CodecOption<T> & CallOptions = {},
  ): Promise<Producer<T>> {
    const { signal, timeoutMs, codec, ...settings } = options
    const producer = new Producer<T>(stream, keepAlive, tracing)
    producer.#ready = readyWith(conversionsOf(codec)?.encode)
    const observer = listen(producer, (producer, text: string) =>
      producer.tell('batch', eventOf(text)[1] as BatchReport),
    )
    const text = toText(settings)
    producer.#native = await ask(keepAlive, `open a producer of stream "${stream}"`, { signal, timeoutMs }, (...to) =>
      client.producer(...to, stream, text, observer),
    )
    return producer
  }

  /**
   * Submits the outboxes of a client's producers, which the core's close cannot see.
   *
   * @internal
   */
  static submitAll(client: KeepAlive): void {
    for (const producer of scheduled) {
      if (producer.#keepAlive === client) producer.#handOver()
    }
  }

  /**
   * Appends a record and resolves with its id once the server has stored it.
   *
   * The payload is copied immediately. Records with the same key are stored in call order. For throughput, do not await
   * each call.
   *
   * At the flow-control limit, records queue in the client. Beyond 256 MiB or a million queued records, the call
   * rejects with `OverloadedError`. With `whenFull: 'fail'` it rejects instead of queueing. Up to 250,000 records wait
   * for an asynchronous schema.
   */
  append(payload: T | ReceivedRecord, options?: AppendOptions): Promise<RecordId> {
    return this.#appendOne(payload, options, false)
  }

  /** @param isInSeries whether further records follow without waiting for this one's outcome. */
  #appendOne(payload: unknown, options: AppendOptions | undefined, isInSeries: boolean): Promise<RecordId> {
    let record: Ready | undefined
    try {
      checkOptions(options)
      const isQueued = this.#queue.isBusy
      if (isQueued) this.#checkRoom()
      record = this.#ready(payload as Payload, options?.key, options?.attributes)
      if (options?.sequence !== undefined) record.sequence = sequenceOf(options.sequence)
      if (options !== undefined) addAnnotations(record, options)
      if (isInSeries) record.stopsIfRefused = true
      if (isQueued || record.pending !== undefined) return this.#watched(this.#appendInTurn(record, options))
      return this.#watched(this.#tracing === undefined ? this.#append(record, options) : this.#traced(record, options))
    } catch (error) {
      // A single invalid record fails alone.
      if (isInSeries || (record !== undefined && options?.sequence !== undefined)) this.#stopIfNamed(error)
      return this.#watched(Promise.reject(this.#refused(error)))
    }
  }

  #appendInTurn(record: Ready, options: AppendOptions | undefined): Promise<RecordId> {
    return this.#queue.run([record], options, (left) =>
      this.#tracing === undefined ? this.#append(record, left) : this.#traced(record, left),
    )
  }

  /** Throws if no further record can wait for an asynchronous schema. */
  #checkRoom(): void {
    const error = this.#queue.refusal()
    if (error instanceof OverloadedError) this.#stopIfNamed(error)
    if (error !== undefined) throw this.#refused(error)
  }

  #append(record: Ready, options: AppendOptions | undefined): Promise<RecordId> {
    if (record.stopsIfRefused && settle(record) !== undefined) {
      // Through the core, this error could arrive after that of a later record, which only says that the producer has stopped.
      const error = refuse(record.refusal!)
      this.#invalid += 1
      this.#drop(error)
      return Promise.reject(error)
    }
    if (options?.signal !== undefined || options?.timeoutMs !== undefined) return this.#appendRevocable(record, options)
    this.#push(record)
    return this.#pendingAppends.one()
  }

  #appendRevocable(record: Ready, options: AppendOptions): Promise<RecordId> {
    return this.#pushRevocable([record], options).then(([one]) => idOf(one!))
  }

  /** A separate method, because a closure in `append` would cost every call an allocation. */
  #traced(record: Ready, options: AppendOptions | undefined): Promise<RecordId> {
    return this.#tracing!.send(this.stream, [record], false, () => this.#append(record, options))
  }

  /**
   * Appends records and resolves with their ids once all are stored.
   *
   * If some fail, it waits for the rest and rejects with the first error. `error.ids` then has `null` for each failed
   * record.
   *
   * @param keys one key for all, or one per payload. If omitted, received records keep their keys.
   * @param options for a producer with a `name`, `sequences` has one increasing number per payload. If a value
   * cannot be encoded, the call then stores nothing, and the producer stops.
   */
  appendMany(
    payloads: Iterable<T | ReceivedRecord>,
    keys?: string | null | readonly (string | null)[],
    options?: CallOptions & BulkAttributes & BulkAnnotations & { sequences?: ArrayLike<number | bigint> | undefined },
  ): Promise<RecordId[]> {
    // Not an async function, whose frame would keep the records until they are stored, so that V8's collector copies them.
    try {
      checkBulkOptions(options)
      const records = this.#readyMany(payloads as Iterable<Payload>, keys, options ?? {})
      if (records.length === 0) return Promise.resolve([])
      const submit = (left: CallOptions | undefined) => {
        if (options?.sequences !== undefined) this.#checkAll(records)
        const isRevocable = left?.signal !== undefined || left?.timeoutMs !== undefined
        const push = () => (isRevocable ? this.#pushRevocable(records, left) : this.#pushMany(records)).then(storedIds)
        return this.#tracing?.send(this.stream, records, true, push) ?? push()
      }
      const isQueued = this.#queue.isBusy || records.some((record) => record.pending !== undefined)
      return this.#watched(isQueued ? this.#queue.run(records, options, submit) : submit(options))
    } catch (error) {
      return this.#watched(Promise.reject(error))
    }
  }

  /** Refuses a whole call if it has an invalid record, which the next instance would otherwise skip. */
  #checkAll(records: Ready[]): void {
    const index = records.findIndex((record) => settle(record) !== undefined)
    if (index < 0) return
    const error = refuse(`the record at index ${index} is invalid, so the call stores none: ${records[index]!.refusal}`)
    this.#drop(error)
    throw Object.assign(error, { ids: records.map(() => null) })
  }

  /**
   * Like `append`, but returns `undefined` while earlier records are waiting for buffer space, or a thousand for an
   * asynchronous schema. The `drain` event then signals when to continue.
   *
   * Prefer `append`. Use this call for sources that can pause, such as sockets.
   */
  tryAppend(payload: T | ReceivedRecord, options?: AppendOptions): Promise<RecordId> | undefined {
    return this.#hasRoom ? this.append(payload, options) : undefined
  }

  get #hasRoom(): boolean {
    return !this.#isFull && !this.#queue.isFull
  }

  /**
   * Resolves when all earlier records are stored or have failed. Rejects with the first error since the last `flush`.
   */
  async flush(options?: CallOptions): Promise<void> {
    await this.#flush(undefined, options)
  }

  /** Like `flush`, but only for the shard of `key`. */
  async flushKey(key: string, options?: CallOptions): Promise<void> {
    await this.#flush(key, options)
  }

  #flush(key: string | undefined, options: CallOptions | undefined): Promise<unknown> {
    warnOfUnknown('flush', options)
    const flush = (left: CallOptions | undefined) => {
      this.#handOver()
      return ask(this.#keepAlive, `flush stream "${this.stream}"`, left, (...to) => this.#native.flush(...to, key))
    }
    return this.#queue.isBusy ? this.#queue.run([], options, flush) : flush(options)
  }

  /** The number and size of the records that are not yet stored or failed. */
  get pending(): { records: number; bytes: number } {
    this.#handOver()
    const [records, bytes] = native(() => this.#native.pending())
    return { records: records + this.#queue.length, bytes }
  }

  /**
   * The highest sequence number that any shard has stored for the producer's name, if there is one.
   *
   * With several shards, lower numbers can be missing after an interrupted run.
   */
  get lastSequence(): bigint | undefined {
    return native(() => this.#native.lastSequence()) ?? undefined
  }

  /**
   * Stops accepting records, waits for the appended ones and resolves with a report. Idempotent.
   *
   * After the timeout (default 30 s), unresolved records reject with `ClosedError` or `OutcomeUnknownError`.
   *
   * A failed append that has neither a rejection handler nor an `error` listener is an unhandled rejection. Node.js
   * reports it before the close resolves, and by default ends the process with that error.
   */
  close(options: { timeoutMs?: number | undefined } = {}): Promise<CloseReport> {
    warnOfUnknown('close', options, ['timeoutMs'])
    const { timeoutMs = CLOSE_TIMEOUT_MS } = options
    const close = (leftMs: number) => {
      this.#handOver()
      const what = `close stream "${this.stream}"`
      return ask<CloseReport>(this.#keepAlive, what, undefined, (to) => this.#native.close(to, leftMs))
    }
    this.#closing ??= this.#queue.beforeClose(timeoutMs, close).then(async (report) => {
      const failed = report.failed + this.#invalid + this.#queue.abandoned
      // Node.js reports the unhandled rejections of failed appends first, even if the program exits right after the close.
      if (failed + report.unresolved > 0) await nextTurn()
      return { ...report, failed }
    })
    return this.#closing
  }

  /**
   * Returns a `Writable` of payloads, for `pipeline`.
   *
   * Prefer `append` and `appendMany`, unless the source is a Node.js stream.
   *
   * It applies back-pressure while the buffer is full, finishes when all records are stored, and fails if one is not.
   * The producer stays open. A named producer stops at a value that is refused.
   */
  toWritable(options?: WritableOptions<Payload extends T ? Payload : T>): Writable
  /**
   * Returns a `Writable` whose payloads have the type that the options' functions declare.
   *
   * Prefer `append` and `appendMany`, unless the source is a Node.js stream.
   */
  toWritable<P extends T>(options: WritableOptions<P>): Writable
  toWritable(options?: WritableOptions<never>): Writable {
    const sink: PayloadSink = {
      tryAppend: (payload, options) =>
        this.#hasRoom ? this.#appendOne(payload, options, options?.sequence !== undefined) : undefined,
      once: (event, listener) => this.once(event, listener),
      flush: () => this.flush(),
    }
    return writableOf(sink, options as WritableOptions | undefined)
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.close()
  }

  #readyMany(payloads: Iterable<Payload>, keys: Parameters<typeof readyMany>[1], options: BulkOptions): Ready[] {
    const { attributes, sequences } = options
    this.#checkRoom()
    try {
      const records = readyMany(payloads, keys, attributes, this.#ready)
      if (sequences !== undefined) addSequences(records, sequences)
      addBulkAnnotations(records, options)
      return records
    } catch (error) {
      if (sequences !== undefined) this.#stopIfNamed(error)
      throw this.#refused(error)
    }
  }

  /** Reports a call whose valid records are not submitted. */
  #drop(error: unknown): void {
    this.#stopIfNamed(error)
    this.#refused(error)
  }

  /** Stops a named producer, because valid records were refused. The earlier records are submitted first. */
  #stopIfNamed(error: unknown): void {
    this.#handOver()
    this.#native.stopIfNamed(error instanceof Error ? error.message : 'the records could not be converted')
  }

  /** With an `error` listener, marks the promise as handled. */
  #watched<T>(appended: Promise<T>): Promise<T> {
    if (this.listenerCount('error') > 0) {
      this.#hasWatched = true
      appended.catch(ignore)
    }
    return appended
  }

  /** Returns the error of a call that was rejected as a whole, and emits it like the failures of other appends. */
  #refused(error: unknown): unknown {
    // A refusal passes through several methods of one call.
    if (error !== this.#lastRefusal) queueMicrotask(() => this.#emitFailure(error))
    this.#lastRefusal = error
    return error
  }

  /** Emits a failure. If its promise may be marked as handled and the listener is gone, logs it instead. */
  #emitFailure(error: unknown): void {
    if (this.listenerCount('error') > 0) this.tell('error', fromNative(error) as HStreamError)
    else if (this.#hasWatched)
      log('error', `an append failed after the error listener was removed: ${messageOf(error)}`)
  }

  /** Adds a record to the outbox, after submitting the outbox if the record cannot join it. */
  #push(record: Ready, continuesCall = false): void {
    if (!this.#outbox.takes(record)) this.#handOver()
    this.#outbox.push(record, continuesCall)
    if (!this.#isScheduled) this.#schedule()
  }

  /** Submits the outbox later, so that the appends of one turn of the event loop share a native call. */
  #schedule(): void {
    this.#isScheduled = true
    scheduled.add(this)
    countUnresolved(this.stream, 1)
    void Promise.resolve().then(() => {
      this.#isScheduled = false
      scheduled.delete(this)
      this.#handOver()
      countUnresolved(this.stream, -1)
    })
  }

  #pushMany(records: Ready[]): Promise<Outcome[]> {
    // A misfit must fail the whole call, so a full outbox must not split it.
    if (records.length > 1 && this.#native.mayRefuseCalls()) return this.#pushRevocable(records, {})
    const parts: Promise<Outcome[]>[] = []
    let crossing = this.#pendingAppends
    let count = 0
    for (const record of records) {
      this.#push(record, count > 0)
      if (crossing !== this.#pendingAppends) {
        parts.push(crossing.many(count))
        crossing = this.#pendingAppends
        count = 0
      }
      count += 1
    }
    parts.push(crossing.many(count))
    return parts.length === 1 ? parts[0]! : Promise.all(parts).then((all) => ([] as Outcome[]).concat(...all))
  }

  /** Submits the records in their own native call, so that they can be withdrawn separately. */
  #pushRevocable(records: Ready[], options: CallOptions): Promise<Outcome[]> {
    const what = `append to stream "${this.stream}"`
    try {
      checkLimits(what, options)
    } catch (error) {
      this.#drop(error)
      throw error
    }
    this.#handOver()
    records.forEach((record, index) => this.#outbox.push(record, index > 0))
    const { length } = records
    const outcomes = this.#pendingAppends.many(length)
    const posted = this.#handOver(true)
    return new Promise((resolve) => {
      const forget = watchLimits(what, options, (error) => {
        const failure = new Failure(error(!posted?.withdraw()))
        resolve(new Array<Outcome>(length).fill(failure))
      })
      void outcomes.then((outcomes) => {
        forget()
        resolve(outcomes)
      })
    })
  }

  /** Submits the outbox to the core. */
  #handOver(isRevocable = false): { withdraw(): boolean } | undefined {
    const count = this.#outbox.length
    if (count === 0) return undefined
    const records = this.#outbox.take()
    const crossing = this.#pendingAppends
    this.#pendingAppends = new PendingAppends()
    let invalid: InvalidRecord[] = []
    let call: ReturnType<NativeProducer['append']> | undefined
    countUnresolved(this.stream, 1)
    ask<Appended>(this.#keepAlive, 'append', undefined, (to) => {
      call = this.#native.append(to, records, isRevocable)
      invalid = call.invalid
      this.#invalid += invalid.length
    }).then(
      (appended) => {
        countUnresolved(this.stream, -1)
        const outcomes = outcomesOf(appended, invalid)
        crossing.end(outcomes)
        if (appended.errors.length + invalid.length > 0) this.#report(outcomes)
      },
      (error: unknown) => {
        countUnresolved(this.stream, -1)
        const outcomes = new Array<Outcome>(count).fill(new Failure(error))
        crossing.end(outcomes)
        this.#report(outcomes)
      },
    )
    if (call?.waits) this.#waitForRoom()
    return call?.posted
  }

  /** @internal */
  protected override wanted(name: string): void {
    if (name === 'batch') this.#native.observe()
  }

  /** Emits each error once, however many records it covers. */
  #report(outcomes: Outcome[]): void {
    for (const outcome of new Set(outcomes)) {
      if (outcome instanceof Failure) this.#emitFailure(outcome.error)
    }
  }

  #waitForRoom(): void {
    if (this.#isFull) return
    this.#isFull = true
    ask(this.#keepAlive, 'wait for room', undefined, (to) => this.#native.drain(to))
      .catch(() => undefined)
      .then(() => {
        this.#isFull = false
        this.tell('drain', undefined)
      })
  }
}
