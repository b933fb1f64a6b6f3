/**
 * Calls a handler for one worker of the core, which this thread polls, and reports when each call begins and ends.
 * `src/workers.rs` is the other half.
 */
import { ReceivedBatch } from './batch.js'
import { isInvalidRecord } from './codec.js'
import { fromJson } from './errors.js'
import { inNextTurn, isTurnOver } from './event-loop.js'
import { causesOf, type FailureAction } from './failures.js'
import { HandlerCall, NO_GENERATOR, type Run } from './handler-call.js'
import type { NativeWorker } from './native.js'
import { isLazy } from './returned-work.js'
import type { SharedBatch, SharedBatches } from './shared-batches.js'
import { camel, refuse, summaryOf } from './values.js'

/** The results of a step. Any other result is the position of a record, in a call that is otherwise like the last. */
const enum Step {
  /** A call begins, and `details` describes it. */
  Changed = -1,
  Running = -2,
  Idle = -3,
}

const LOST = 'the consumer has lost its lease, or the subscription was moved or recreated'

/** @internal */
export class Worker {
  readonly #native: NativeWorker
  readonly #step: (hasEnded: boolean) => number
  readonly #run: Run
  readonly #batches: SharedBatches
  #batch: SharedBatch | undefined
  /** The call for which the core waits. */
  #call: HandlerCall | undefined

  constructor(native: NativeWorker, run: Run, batches: SharedBatches) {
    this.#native = native
    this.#step = native.stepper()
    this.#run = run
    this.#batches = batches
  }

  /** Polls the worker, which is new or was woken. */
  wake(): void {
    const call = this.#call
    this.#advance(false)
    if (call === undefined || call !== this.#call || call.isOverdue) return
    const cancellation = this.#native.cancellation()
    if (cancellation === 'timeout') void this.#timeOut(call)
    else if (cancellation) call.cancel(cancellation === 'lost' ? new DOMException(LOST, 'AbortError') : undefined)
  }

  /** Signals a call that outlives the run. */
  end(): void {
    this.#call?.cancel(undefined)
    this.#call = this.#batch = undefined
  }

  /** Calls the handler until the worker must wait: for records, for a promise or for the event loop. */
  #advance(hasEnded: boolean): void {
    for (let step = this.#step(hasEnded); step !== Step.Running; step = this.#step(true)) {
      if (step === Step.Idle) return this.end()
      const call = (this.#call = step === Step.Changed ? this.#changedCall() : this.#recordCall(step))
      if (isTurnOver() || this.#run.signal?.aborted) return this.#queue(call)
      if (!this.#begin(call)) return
    }
  }

  #queue(call: HandlerCall): void {
    this.#native.queue()
    inNextTurn(() => this.#run.scope.runInAsyncScope(this.#resume, this, call))
  }

  #resume(call: HandlerCall): void {
    // After an abort, the core is about to drop the worker, which returns the records.
    if (this.#call !== call || this.#run.signal?.aborted) return
    // The consumer may have been stopped or paused in the meantime.
    if (this.#native.begin() ? this.#begin(call) : this.#succeed(call, undefined)) this.#advance(true)
  }

  #changedCall(): HandlerCall {
    const { delivery, position, tries } = this.#native.details()
    if (position === undefined) return this.#ownCall(undefined, tries)
    // A retry gets a new copy, because the handler may have changed its record.
    if (tries > 1) return this.#ownCall(0, tries)
    this.#batch = this.#batches.get(delivery, () => this.#convert(false))
    return this.#recordCall(position)
  }

  #recordCall(position: number): HandlerCall {
    const shared = this.#batch!
    shared.count()
    return shared.isReadable ? new HandlerCall(this.#run, shared.batch, position, 1) : this.#ownCall(0, 1)
  }

  /** Returns a call with records that are converted for it alone. */
  #ownCall(position: 0 | undefined, tries: number): HandlerCall {
    return new HandlerCall(this.#run, this.#convert(position === 0), position, tries)
  }

  #convert(onlyRecord: boolean): ReceivedBatch {
    return ReceivedBatch.of(this.#native.batch(onlyRecord), this.#run.source)
  }

  /** Calls the handler. Returns whether the call has ended already. */
  #begin(call: HandlerCall): boolean {
    let result: unknown
    try {
      result = call.start()
    } catch (error) {
      void this.#fail(call, error)
      return false
    }
    if (!(result instanceof Promise)) return this.#succeed(call, result)
    result.then(
      (value) => void (this.#succeed(call, value) && this.#advance(true)),
      (error) => this.#fail(call, error),
    )
    return false
  }

  /** Returns whether the core takes the result. */
  #succeed(call: HandlerCall, result: unknown): boolean {
    call.end()
    if (this.#call !== call || call.isOverdue) return false
    if (isLazy(result)) {
      // A wrapper has hidden a generator function. That is no fault of the records.
      const error = refuse(`a handler ${NO_GENERATOR}; it cannot return a lazy iterator either`)
      call.report(error)
      this.#native.fail([summaryOf(error)], error, 'stop', false)
    }
    this.#call = undefined
    return true
  }

  async #fail(call: HandlerCall, error: unknown): Promise<void> {
    const isIgnored =
      this.#call !== call ||
      call.isOverdue ||
      (!isInvalidRecord(error) && this.#native.isInterrupted(this.#run.signal?.aborted === true))
    call.report(error, isIgnored ? undefined : this.#nextStep(error))
    const action = isIgnored ? undefined : await call.decide(error)
    call.end()
    if (!call.isOverdue) this.#reportFailure(call, error, action)
  }

  async #timeOut(call: HandlerCall): Promise<void> {
    const overdue = this.#native.keep()
    const error = fromJson(overdue.error)
    call.timeOut(`the handler has exceeded ${camel(overdue.limit)}`, overdue)
    call.report(error, this.#nextStep(error))
    this.#reportFailure(call, error, await call.decide(error))
  }

  /** Says what follows a failure. The report does not wait for `onFailure`, which can take any time. */
  #nextStep(error: unknown): string | undefined {
    const step = this.#native.nextStep(isInvalidRecord(error)) ?? undefined
    return step && this.#run.onFailure ? `${step}, unless onFailure decides otherwise` : step
  }

  #reportFailure(call: HandlerCall, error: unknown, action: FailureAction | undefined): void {
    if (this.#call !== call) return
    this.#call = undefined
    // The message of an invalid record already has the validator's findings.
    const isInvalid = isInvalidRecord(error)
    this.#native.fail([summaryOf(error), ...(isInvalid ? [] : causesOf(error))], error, action, isInvalid)
    this.#advance(true)
  }
}
