/** Producers: records in, ids out. Batching, order, retries and flow control happen in the core. */
import type { Writable } from 'node:stream'

import type { CallOptions } from './calls.js'
import { TimeoutError, fromNative, native, type HStreamError } from './errors.js'
import { Emitter, eventOf, type BatchReport, type ProducerEvents } from './events.js'
import type { Appended, InvalidRecord, NativeClient, NativeProducer } from './native.js'
import type { ProducerOptions } from './options.js'
import {
  Outbox,
  checkOptions,
  ready,
  readyMany,
  type AppendOptions,
  type Fields,
  type Payload,
  type Ready,
} from './outbox.js'
import { PendingAppends, Failure, type Outcome, idOf, outcomesOf, storedIds } from './outcome.js'
import { ask, cancelled, checkTimeout, listen, onAbort, type KeepAlive } from './port.js'
import type { RecordId } from './record.js'
import { writableOf, type WritableOptions } from './streams.js'
import { refuse, toText } from './values.js'

/** Longest time of a timer, in milliseconds. */
const MAX_TIMER_MS = 2 ** 31 - 1
/** How long `close` waits unless told otherwise, in milliseconds. */
const CLOSE_TIMEOUT_MS = 30_000

/** What became of the records of a closed producer. */
export interface CloseReport {
  /** Stored. */
  acknowledged: number
  /** Not stored; each promise says why. */
  failed: number
  /** Not resolved when the time was up; they may still be stored. */
  unresolved: number
}

/** Appends records to one stream, in order per shard. Made by `client.producer`. */
export class Producer extends Emitter<ProducerEvents> implements AsyncDisposable {
  /** The stream that it appends to. */
  readonly stream: string
  #native!: NativeProducer
  #keepAlive: KeepAlive
  #outbox = new Outbox()
  #pendingAppends = new PendingAppends()
  #isScheduled = false
  #isFull = false
  #closing: Promise<CloseReport> | undefined

  private constructor(stream: string, keepAlive: KeepAlive) {
    super()
    this.stream = stream
    this.#keepAlive = keepAlive
  }

  /** @internal */
  static async open(
    client: NativeClient,
    keepAlive: KeepAlive,
    stream: string,
    options: ProducerOptions & CallOptions = {},
  ): Promise<Producer> {
    const { signal, timeoutMs, ...settings } = options
    const producer = new Producer(stream, keepAlive)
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
   * Appends a record; resolves with its id when the server has stored it. The payload is copied at once. Calls made one
   * after the other keep their order (per key); do not await each one if throughput matters.
   *
   * While flow control is full, records wait in the client; past 256 MiB or a million of them it rejects with
   * `OverloadedError`. With `whenFull: 'fail'` nothing waits.
   */
  append(payload: Payload | Fields, options?: AppendOptions): Promise<RecordId> {
    return this.#watched(() => {
      checkOptions(options)
      const record = ready(payload, options)
      if (options?.signal !== undefined || options?.timeoutMs !== undefined)
        return this.#pushRevocable([record], options).then(([one]) => idOf(one!))
      this.#push(record)
      return this.#pendingAppends.one()
    })
  }

  /**
   * Appends many records; resolves with their ids when all are stored. If some fail it rejects with the first error when
   * all are resolved; `error.ids` then has `null` for those that failed.
   *
   * @param keys one key for all, or one for each payload. Without it received records keep theirs.
   */
  appendMany(
    payloads: Iterable<Payload | Fields>,
    keys?: string | null | readonly (string | null)[],
    options?: CallOptions,
  ): Promise<RecordId[]> {
    return this.#watched(async () => {
      const records = readyMany(payloads, keys)
      if (records.length === 0) return []
      const isRevocable = options?.signal !== undefined || options?.timeoutMs !== undefined
      return storedIds(await (isRevocable ? this.#pushRevocable(records, options) : this.#pushMany(records)))
    })
  }

  /**
   * Appends a record if none waits for room; otherwise gives nothing, and the event `drain` says when to go on. For
   * sources that can wait, such as sockets.
   */
  tryAppend(payload: Payload | Fields, options?: AppendOptions): Promise<RecordId> | undefined {
    return this.#isFull ? undefined : this.append(payload, options)
  }

  /** Resolves when everything appended before is resolved; rejects with the first error since the last `flush`. */
  async flush(options?: CallOptions): Promise<void> {
    this.#handOver()
    await ask(this.#keepAlive, `flush stream "${this.stream}"`, options, (...to) => this.#native.flush(...to))
  }

  /** The same for the records of the shard that a key belongs to. */
  async flushKey(key: string, options?: CallOptions): Promise<void> {
    this.#handOver()
    await ask(this.#keepAlive, `flush stream "${this.stream}"`, options, (...to) => this.#native.flush(...to, key))
  }

  /** Records and bytes that are not resolved yet. */
  get pending(): { records: number; bytes: number } {
    this.#handOver()
    const [records, bytes] = native(() => this.#native.pending())
    return { records, bytes }
  }

  /**
   * Takes no more records, waits for those appended (default 30 s) and reports. Idempotent. What is unresolved then
   * rejects with `ClosedError` or `OutcomeUnknownError`.
   */
  close({ timeoutMs = CLOSE_TIMEOUT_MS }: { timeoutMs?: number | undefined } = {}): Promise<CloseReport> {
    this.#handOver()
    this.#closing ??= ask(this.#keepAlive, `close stream "${this.stream}"`, undefined, (to) =>
      this.#native.close(to, timeoutMs),
    )
    return this.#closing
  }

  /**
   * A stream of payloads into this producer, for `pipeline`: it takes no more while records wait for room, ends when all are
   * stored, and fails when one is not. The producer stays open.
   */
  toWritable(options?: WritableOptions): Writable {
    return writableOf(this, options)
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.close()
  }

  /** Never throws. With a listener for errors its promise may be left alone. */
  #watched<T>(append: () => Promise<T>): Promise<T> {
    let appended: Promise<T>
    try {
      appended = append()
    } catch (error) {
      appended = Promise.reject(error)
    }
    if (this.listenerCount('error') > 0) appended.catch(() => undefined)
    return appended
  }

  /** The record is the next of the crossing that then is current. */
  #push(record: Ready): void {
    if (this.#outbox.isFull) this.#handOver()
    this.#outbox.push(record)
    if (this.#isScheduled) return
    this.#isScheduled = true
    // Not at once: appends of the same turn of the event loop cross together.
    void Promise.resolve().then(() => {
      this.#isScheduled = false
      this.#handOver()
    })
  }

  async #pushMany(records: Ready[]): Promise<Outcome[]> {
    const parts: Promise<Outcome[]>[] = []
    let crossing = this.#pendingAppends
    let count = 0
    for (const record of records) {
      this.#push(record)
      if (crossing !== this.#pendingAppends) {
        parts.push(crossing.many(count))
        crossing = this.#pendingAppends
        count = 0
      }
      count += 1
    }
    parts.push(crossing.many(count))
    return parts.length === 1 ? parts[0]! : (await Promise.all(parts)).flat()
  }

  /** They cross alone, so that they can be taken back alone. */
  #pushRevocable(records: Ready[], { signal, timeoutMs }: CallOptions): Promise<Outcome[]> {
    const what = `append to stream "${this.stream}"`
    if (signal?.aborted) throw cancelled(`${what}: aborted before it began`, signal, false)
    checkTimeout(timeoutMs)
    if (timeoutMs !== undefined && !(timeoutMs >= 0))
      throw refuse(`timeoutMs: ${timeoutMs} is no number of milliseconds`)
    this.#handOver()
    records.forEach((record) => this.#outbox.push(record))
    const outcomes = this.#pendingAppends.many(records.length)
    const posted = this.#handOver(true)
    return new Promise((resolve) => {
      const giveUp = (error: (mayHaveBeenApplied: boolean) => HStreamError) => {
        const failure = new Failure(error(!posted?.takeBack()))
        resolve(records.map(() => failure))
      }
      const forget =
        signal && onAbort(signal, () => giveUp((applied) => cancelled(`${what}: aborted`, signal, applied)))
      const late = `${what}: timed out: it did not end within ${timeoutMs} ms`
      const timeOut = () =>
        giveUp((mayHaveBeenApplied) => new TimeoutError(late, { kind: 'timeout', mayHaveBeenApplied }))
      const timer = timeoutMs === undefined ? undefined : setTimeout(timeOut, Math.min(timeoutMs, MAX_TIMER_MS))
      void outcomes.then((outcomes) => {
        forget?.()
        clearTimeout(timer)
        resolve(outcomes)
      })
    })
  }

  /** Hands over what was appended in this turn. */
  #handOver(isRevocable = false): { takeBack(): boolean } | undefined {
    const count = this.#outbox.length
    if (count === 0) return undefined
    const records = this.#outbox.take()
    const crossing = this.#pendingAppends
    this.#pendingAppends = new PendingAppends()
    let invalid: InvalidRecord[] = []
    let call: ReturnType<NativeProducer['append']> | undefined
    ask<Appended>(this.#keepAlive, 'append', undefined, (to) => {
      call = this.#native.append(to, records, isRevocable)
      invalid = call.invalid
    }).then(
      (appended) => {
        const outcomes = outcomesOf(appended, invalid)
        crossing.end(outcomes)
        if (appended.errors.length + invalid.length > 0) this.#report(outcomes)
      },
      (error: unknown) => {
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

  /** Tells each error once, however many records it is of. */
  #report(outcomes: Outcome[]): void {
    for (const outcome of new Set(outcomes)) {
      if (outcome instanceof Failure) this.tell('error', fromNative(outcome.error) as HStreamError)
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
