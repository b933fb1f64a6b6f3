/** Keeps the calls of a producer in order while an asynchronous schema checks their records. */
import { performance } from 'node:perf_hooks'

import type { CallOptions } from './calls.js'
import { ClosedError, OverloadedError } from './errors.js'
import type { Ready } from './outbox.js'
import { checkLimits, watchLimits, type KeepAlive } from './port.js'
import { countUnresolved } from './unresolved.js'

/** From this number of waiting records, `tryAppend` takes no more. */
const FULL_RECORDS = 1000
/** From this number, appends fail. */
const MAX_RECORDS = 250_000

/** The queues that have calls. */
const busy = new Set<AppendQueue>()

/** What a queue needs of its producer, or of its client. */
export interface QueueOwner {
  stream: string
  /** Identifies the client whose `close` waits for the queue. */
  keepAlive: KeepAlive
  /** The handle whose close ends the calls. */
  closed: 'producer' | 'client'
  /** Called when a full queue has become empty. */
  drained?(): void
  /** Called in the turn of a call whose records are not submitted. */
  dropped?(error: unknown): void
}

export class AppendQueue {
  readonly #owner: QueueOwner
  /** For each call, the function that makes it fail. */
  readonly #calls = new Set<(error: unknown) => void>()
  #last: Promise<void> = Promise.resolve()
  #records = 0
  #isFull = false
  #isClosing = false
  #abandoned = 0

  constructor(owner: QueueOwner) {
    this.#owner = owner
  }

  /** Calls `close` with the time that is left when the waiting appends of a client's producers are submitted. */
  static beforeClose<T>(client: KeepAlive, timeoutMs: number, close: (leftMs: number) => Promise<T>): Promise<T> {
    const queues = [...busy].filter((queue) => queue.#owner.keepAlive === client)
    return queues.reduce((next, queue) => (leftMs) => queue.beforeClose(leftMs, next), close)(timeoutMs)
  }

  /** Whether a new call must wait for earlier ones. */
  get isBusy(): boolean {
    return this.#calls.size > 0
  }

  get isFull(): boolean {
    return this.#isFull
  }

  /** The number of waiting records. */
  get length(): number {
    return this.#records
  }

  /** The number of records that were still waiting when the time for a close had run out. */
  get abandoned(): number {
    return this.#abandoned
  }

  /** Returns the error for a further append, if the queue is closing or has no room. */
  refusal(): ClosedError | OverloadedError | undefined {
    if (this.#isClosing) return new ClosedError(`${this.#what}: the producer is closed`, { kind: 'closed' })
    if (this.#records < MAX_RECORDS) return undefined
    const message = `${this.#what}: ${this.#records} records are waiting for the asynchronous schema; await earlier appends, or use tryAppend`
    return new OverloadedError(message, { kind: 'overloaded' })
  }

  /** Calls `submit` with the limits that are left, after all earlier calls and the checks of these records. */
  run<T>(records: Ready[], options: CallOptions | undefined, submit: (left: CallOptions) => Promise<T>): Promise<T> {
    return new Promise((resolve, reject) => {
      const began = performance.now()
      let failure: { error: unknown } | undefined
      let endWait!: (value: unknown) => void
      const checked = new Promise((resolve) => (endWait = resolve))
      const fail = (error: unknown) => {
        failure ??= { error }
        reject(error)
        endWait(undefined)
      }
      try {
        checkLimits(this.#what, options ?? {})
      } catch (error) {
        fail(error)
      }
      const forget = failure ? undefined : watchLimits(this.#what, options ?? {}, (error) => fail(error(false)))
      Promise.all(records.map((record) => record.pending)).then(endWait, fail)
      this.#enter(fail, records.length)
      this.#last = Promise.all([this.#last, checked]).then(() => {
        forget?.()
        const { signal, timeoutMs } = options ?? {}
        const leftMs = timeoutMs && Math.max(1, Math.ceil(timeoutMs - (performance.now() - began)))
        if (failure === undefined) resolve((async () => submit({ signal, timeoutMs: leftMs }))())
        else if (records.length > 0) this.#owner.dropped?.(failure.error)
        this.#leave(fail, records.length)
      })
    })
  }

  /** Calls `close` with the time that is left after the earlier calls. At the timeout, those fail. */
  beforeClose<T>(timeoutMs: number, close: (leftMs: number) => Promise<T>): Promise<T> {
    if (!this.isBusy) return close(timeoutMs)
    this.#isClosing = true
    let hasBegun = false
    const begin = (left: CallOptions) => ((hasBegun = true), close(left.timeoutMs!))
    return this.run([], { timeoutMs }, begin).catch((error: unknown) => {
      if (hasBegun) throw error
      this.#abandon()
      return close(0)
    })
  }

  /** Makes the waiting calls fail. */
  #abandon(): void {
    const message = `${this.#what}: the ${this.#owner.closed} was closed before the schema had checked the records`
    const error = new ClosedError(message, { kind: 'closed' })
    this.#abandoned += this.#records
    for (const fail of this.#calls) fail(error)
  }

  get #what(): string {
    return `append to stream "${this.#owner.stream}"`
  }

  #enter(call: (error: unknown) => void, records: number): void {
    busy.add(this)
    this.#calls.add(call)
    this.#records += records
    this.#isFull ||= this.#records >= FULL_RECORDS
    countUnresolved(this.#owner.stream, 1)
  }

  #leave(call: (error: unknown) => void, records: number): void {
    countUnresolved(this.#owner.stream, -1)
    this.#calls.delete(call)
    this.#records -= records
    if (this.isBusy) return
    busy.delete(this)
    if (!this.#isFull) return
    this.#isFull = false
    // The exception of a listener must not break the chain of calls.
    queueMicrotask(() => this.#owner.drained?.())
  }
}

/** Keeps the calls of `client.append` and `client.appendMany` in order, with one queue for each stream. */
export class DirectAppends {
  readonly #keepAlive: KeepAlive
  readonly #queues = new Map<string, AppendQueue>()

  constructor(keepAlive: KeepAlive) {
    this.#keepAlive = keepAlive
  }

  /** Whether a new call must wait for earlier ones. */
  isBusy(stream: string): boolean {
    return this.#queues.get(stream)?.isBusy ?? false
  }

  /** Like `AppendQueue.run`. */
  async run<T>(
    stream: string,
    records: Ready[],
    options: CallOptions,
    submit: (left: CallOptions) => Promise<T>,
  ): Promise<T> {
    const queue = this.#queues.get(stream) ?? new AppendQueue({ stream, keepAlive: this.#keepAlive, closed: 'client' })
    this.#queues.set(stream, queue)
    try {
      return await queue.run(records, options, submit)
    } finally {
      if (!this.isBusy(stream)) this.#queues.delete(stream)
    }
  }
}
