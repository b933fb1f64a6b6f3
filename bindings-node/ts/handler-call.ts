/** One call of a handler: its asynchronous context, codec, span and failure. */
import { AsyncLocalStorage, AsyncResource } from 'node:async_hooks'
import { setTimeout as sleep } from 'node:timers/promises'

import type { RejectionObserver } from './acker.js'
import { ReceivedBatch, type Source } from './batch.js'
import { TimeoutError } from './errors.js'
import type { HandlerFailure } from './events.js'
import { decide, type FailureAction } from './failures.js'
import type { NativeConsumer } from './native.js'
import type { KeepAlive } from './port.js'
import { idsOf } from './record-id.js'
import { BatchRecord } from './record.js'
import { finished } from './returned-work.js'
import type { Tracing } from './tracing.js'

/** @internal */
export const NO_GENERATOR = 'cannot be a generator, because a call would not run its code'

/** How long a call waits for an abandoned call of the same record, and how often it checks. */
const ABANDONED_WAIT_MS = 1000
const ABANDONED_CHECK_MS = 20

/** The second argument of a handler. */
export interface HandlerContext {
  /** The attempt number, starting at 1. */
  readonly tries: number
  /**
   * Aborted when the handler should give up. Later calls may get the same signal, so remove your listeners.
   *
   * The reason is an `AbortError` if the consumer is stopping or has lost its lease, or after a seek. A handler can
   * then throw to leave its records to the next consumer: neither `onError` nor `onFailure` applies, and the attempt
   * does not count. Otherwise `stop` waits for the handler, up to its timeout.
   *
   * The reason is a `TimeoutError` after `maxAckExtensionMs`. The attempt has then failed, and `onError` applies.
   */
  readonly signal: AbortSignal
}

/** The parts of a consumer that a run uses. @internal */
export interface Runner {
  consumer: NativeConsumer
  subscription: string
  keepAlive: KeepAlive
  source: Source
  tracing: Tracing | undefined
  report(failure: HandlerFailure): void
}

/** What the calls of a run share. @internal */
export interface Run extends Runner {
  handler: (given: never, context: HandlerContext) => unknown
  onFailure: ((failure: HandlerFailure<never>) => unknown) | undefined
  signal: AbortSignal | undefined
  /** The asynchronous context in which the run was started. */
  scope: AsyncResource
  /** The calls that complete only after the handlers that made them. */
  left: Promise<unknown>[]
  /** The ids of the records whose handlers still run, although the core has given up on them. */
  abandoned: Set<string>
}

const calls = new AsyncLocalStorage<HandlerCall>()

/** Returns the calling handler if it belongs to this consumer, or to the client with this `KeepAlive`. @internal */
export function callingHandler(of: NativeConsumer | KeepAlive): HandlerCall | undefined {
  const call = calls.getStore()
  return call?.isRunningFor(of) ? call : undefined
}

/** Tells the calling handler's span about a `reject`. @internal */
export const noteRejection: RejectionObserver = (ids, reason) => calls.getStore()?.noteRejection(ids, reason)

/** Each call is a resource of its own, so that `enterWith` in a handler does not affect later calls. @internal */
export class HandlerCall extends AsyncResource {
  readonly #run: Run
  readonly #batch: ReceivedBatch
  /** `undefined` for the whole batch. */
  readonly #position: number | undefined
  readonly #tries: number
  readonly #signal: AbortSignal
  #isRunning = false
  #abandoned: string[] | undefined
  #rejection: string | undefined

  constructor(run: Run, batch: ReceivedBatch, position: number | undefined, tries: number, signal: AbortSignal) {
    super('hstreamdb.handler')
    this.#run = run
    this.#batch = batch
    this.#position = position
    this.#tries = tries
    this.#signal = signal
  }

  isRunningFor(owner: NativeConsumer | KeepAlive): boolean {
    return this.#isRunning && (this.#run.consumer === owner || this.#run.keepAlive === owner)
  }

  /** Registers a call that completes only after the handler. The run waits for it instead of the handler. */
  leave(call: Promise<unknown>): void {
    this.#run.left.push(call.catch(() => undefined))
  }

  /** Keeps the reason of the first `reject` of the call's own records, for its span. */
  noteRejection(ids: BigUint64Array, reason: string): void {
    if (this.#run.tracing === undefined || this.#rejection !== undefined) return
    const own = new Set(this.#ids())
    if (idsOf(ids).some((id) => own.has(String(id)))) this.#rejection = reason
  }

  /** Calls the handler. Returns a `Promise` if its result has unfinished work. */
  start(): unknown {
    return this.#enter(HandlerCall.#start)
  }

  /** Notes that the core no longer waits for the call. Its records must not start again until it ends. */
  abandon(): void {
    if (this.#isRunning) this.#abandoned = this.#ids()
    this.#abandoned?.forEach((id) => this.#run.abandoned.add(id))
  }

  end(): void {
    this.#isRunning = false
    this.#abandoned?.forEach((id) => this.#run.abandoned.delete(id))
  }

  /** Reports an exception, unless the handler has only followed a signal. */
  report(error: unknown): void {
    if ([this.#signal, this.#run.signal].some((signal) => signal && isAbortBy(signal, error))) return
    this.#enter(() => this.#run.report(this.#failure(error)))
  }

  /** Asks `onFailure` for the action. That counts as part of the handler. */
  decide(error: unknown): Promise<FailureAction | undefined> {
    const { subscription, onFailure } = this.#run
    this.#isRunning = true
    return this.#enter(() => decide(subscription, this.#failure(error), onFailure))
  }

  #enter<T>(action: (call: HandlerCall) => T): T {
    return this.runInAsyncScope(HandlerCall.#asHandler<T>, undefined, this, action)
  }

  static #asHandler<T>(call: HandlerCall, action: (call: HandlerCall) => T): T {
    return calls.run(call, action, call)
  }

  static #start(call: HandlerCall): unknown {
    return call.#run.abandoned.size > 0 && call.#busyRecord() ? call.#beginLater() : call.#begin()
  }

  /** Returns the id of a record that an abandoned call still has. */
  #busyRecord(): string | undefined {
    return this.#ids().find((id) => this.#run.abandoned.has(id))
  }

  /** Waits only briefly, because the call holds back its shard or key. */
  async #beginLater(): Promise<unknown> {
    for (let waited = 0, busy; (busy = this.#busyRecord()); waited += ABANDONED_CHECK_MS) {
      if (waited >= ABANDONED_WAIT_MS) {
        const message = `an earlier call for record ${busy} has exceeded maxAckExtensionMs and is still running`
        throw new TimeoutError(message, { kind: 'timeout' })
      }
      await sleep(ABANDONED_CHECK_MS, undefined, { signal: this.#signal })
    }
    return this.#begin()
  }

  #begin(): unknown {
    this.#isRunning = true
    const { tracing } = this.#run
    return tracing === undefined ? this.#invoke() : this.#trace(tracing)
  }

  #invoke(): unknown {
    const { handler, source } = this.#run
    const context = { tries: this.#tries, signal: this.#signal }
    const record =
      this.#position === undefined ? undefined : (this.#batch.records[this.#position] as BatchRecord<unknown>)
    const decoding = source.decode && (record ? BatchRecord.decode(record) : ReceivedBatch.validate(this.#batch))
    const given = (record ?? this.#batch) as never
    return finished(decoding ? decoding.then(() => handler(given, context)) : handler(given, context))
  }

  async #trace(tracing: Tracing): Promise<unknown> {
    const signal = this.#signal
    let result: Promise<unknown> | undefined
    // The span ends with the attempt, although the handler may go on.
    const handle = () =>
      new Promise<string | undefined>((resolve, reject) => {
        const endIfLate = () => {
          const { name, message } = signal.reason as DOMException
          if (name === 'TimeoutError') reject(new TimeoutError(message, { kind: 'timeout' }))
        }
        signal.addEventListener('abort', endIfLate)
        result = (async () => this.#invoke())().finally(() => signal.removeEventListener('abort', endIfLate))
        result.then(() => resolve(this.#rejection), reject)
      })
    const { subscription, consumer } = this.#run
    const origin = { subscription, ...consumer.origin() }
    try {
      await tracing.process(origin, this.#records(), this.#position === undefined, handle)
    } catch (error) {
      if (result === undefined) throw error
    }
    return result
  }

  /** Returns a batch of exactly the call's records. */
  #records(): ReceivedBatch {
    return this.#position === undefined ? this.#batch : ReceivedBatch.only(this.#batch, this.#position)
  }

  #ids(): string[] {
    return this.#records().ids.map(String)
  }

  #failure(error: unknown): HandlerFailure<never> {
    return { error, batch: this.#records() as ReceivedBatch<never>, tries: this.#tries }
  }
}

/** Whether a handler has only followed its signal. Node's functions give the signal's reason as the cause. */
function isAbortBy({ aborted, reason }: AbortSignal, error: unknown): boolean {
  return aborted && (error === reason || (error as Error | null | undefined)?.cause === reason)
}
