/** One call of a handler: its asynchronous context, signal, codec, span and failure. */
import { AsyncLocalStorage, AsyncResource } from 'node:async_hooks'

import type { RejectionObserver } from './acker.js'
import { ReceivedBatch, type Source } from './batch.js'
import { TimeoutError } from './errors.js'
import type { HandlerFailure } from './events.js'
import { decide, type FailureAction } from './failures.js'
import { contextOf, type HandlerContext } from './handler-context.js'
import type { NativeConsumer, OverdueCall } from './native.js'
import type { KeepAlive } from './port.js'
import { idsOf } from './record-id.js'
import { BatchRecord } from './record.js'
import { finished } from './returned-work.js'
import type { Tracing } from './tracing.js'

/** @internal */
export const NO_GENERATOR = 'cannot be a generator, because a call would not run its code'

/** The parts of a consumer that a run uses. @internal */
export interface Runner {
  consumer: NativeConsumer
  subscription: string
  keepAlive: KeepAlive
  source: Source
  tracing: Tracing | undefined
  report(failure: HandlerFailure, nextStep: string | undefined): void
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
  #controller: AbortController | undefined
  #isRunning = false
  #isDeciding = false
  #overdue: OverdueCall | undefined
  #failSpan: ((error: Error) => void) | undefined
  #rejection: string | undefined

  constructor(run: Run, batch: ReceivedBatch, position: number | undefined, tries: number) {
    super('hstreamdb.handler')
    this.#run = run
    this.#batch = batch
    this.#position = position
    this.#tries = tries
  }

  /** Whether the call has exceeded a time limit, so that its result is ignored. */
  get isOverdue(): boolean {
    return this.#overdue !== undefined
  }

  signal(): AbortSignal {
    return (this.#controller ??= new AbortController()).signal
  }

  isRunningFor(owner: NativeConsumer | KeepAlive): boolean {
    return (this.#isRunning || this.#isDeciding) && (this.#run.consumer === owner || this.#run.keepAlive === owner)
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

  /** Aborts the signal. `undefined` stands for Node's `AbortError`. */
  cancel(reason: DOMException | undefined): void {
    ;(this.#controller ??= new AbortController()).abort(reason)
  }

  timeOut(message: string, overdue: OverdueCall): void {
    this.#overdue = overdue
    this.#failSpan?.(new TimeoutError(message, { kind: 'timeout' }))
    this.cancel(new DOMException(message, 'TimeoutError'))
  }

  /** Notes that the application's code has ended. */
  end(): void {
    this.#isRunning = false
    this.#overdue?.end()
  }

  /** Reports an exception, unless the handler has only followed a signal. */
  report(error: unknown, nextStep?: string): void {
    if ([this.#controller?.signal, this.#run.signal].some((signal) => signal && isAbortBy(signal, error))) return
    this.#enter(() => this.#run.report(this.#failure(error), nextStep))
  }

  /** Asks `onFailure` for the action. That counts as part of the handler, so it can time out too. */
  async decide(error: unknown): Promise<FailureAction | undefined> {
    if (this.#isDeciding) return undefined
    const { onFailure } = this.#run
    this.#isDeciding = true
    const action = await this.#enter(() => decide(this.#run.subscription, this.#failure(error), onFailure))
    this.#isDeciding = false
    return action
  }

  #enter<T>(action: (call: HandlerCall) => T): T {
    return this.runInAsyncScope(HandlerCall.#asHandler<T>, undefined, this, action)
  }

  static #asHandler<T>(call: HandlerCall, action: (call: HandlerCall) => T): T {
    return calls.run(call, action, call)
  }

  static #start(call: HandlerCall): unknown {
    call.#isRunning = true
    const { tracing } = call.#run
    return tracing === undefined ? call.#invoke() : call.#trace(tracing)
  }

  #invoke(): unknown {
    const { handler, source } = this.#run
    const context = contextOf(this.#tries, this)
    const record =
      this.#position === undefined ? undefined : (this.#batch.records[this.#position] as BatchRecord<unknown>)
    const decoding = source.decode && (record ? BatchRecord.decode(record) : ReceivedBatch.validate(this.#batch))
    const given = (record ?? this.#batch) as never
    return finished(decoding ? decoding.then(() => handler(given, context)) : handler(given, context))
  }

  async #trace(tracing: Tracing): Promise<unknown> {
    let result: Promise<unknown> | undefined
    // The span ends with the attempt, although the handler may go on.
    const handle = () =>
      new Promise<string | undefined>((resolve, reject) => {
        this.#failSpan = reject
        result = (async () => this.#invoke())()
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
