/** Calls a handler for one worker of the core, which this thread polls. `src/workers.rs` is the other half. */
import { ReceivedBatch } from './batch.js'
import { isInvalidRecord } from './codec.js'
import { inNextTurn, isTurnOver } from './event-loop.js'
import { HandlerCall, NO_GENERATOR, type Run } from './handler-call.js'
import type { Cancellation, NativeWorker } from './native.js'
import { isLazy } from './returned-work.js'
import type { SharedBatch, SharedBatches } from './shared-batches.js'
import { refuse, summaryOf } from './values.js'

/** The results of a step. Any other result is the position of a record, in a call that is otherwise like the last. */
const enum Step {
  /** A call begins, and `details` describes it. */
  Changed = -1,
  Running = -2,
  Idle = -3,
}

/** @internal */
export class Worker {
  readonly #native: NativeWorker
  readonly #step: (hasEnded: boolean) => number
  readonly #run: Run
  readonly #batches: SharedBatches
  /** Consecutive calls share a signal until it is aborted, because a new one costs more than a call. */
  #controller = new AbortController()
  #signal = this.#controller.signal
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
    this.#checkCancellation()
    this.#advance(false)
  }

  /** Aborts the signal after the run. */
  end(): void {
    this.#controller.abort()
  }

  /** Calls the handler until the worker must wait: for records, for a promise or for the event loop. */
  #advance(hasEnded: boolean): void {
    for (let step = this.#step(hasEnded); step !== Step.Running; step = this.#step(true)) {
      if (step === Step.Changed) this.#checkCancellation()
      this.#call?.abandon()
      if (step === Step.Idle) return void (this.#call = this.#batch = undefined)
      const call = (this.#call = step === Step.Changed ? this.#changedCall() : this.#recordCall(step))
      if (isTurnOver()) return inNextTurn(() => this.#run.scope.runInAsyncScope(this.#resume, this, call))
      if (!this.#begin(call)) return
    }
  }

  #resume(call: HandlerCall): void {
    if (this.#call !== call) return
    // The consumer may have been stopped or paused in the meantime.
    if (this.#native.admit() ? this.#begin(call) : this.#end(call)) this.#advance(true)
  }

  #checkCancellation(): void {
    const cancellation = this.#native.cancellation()
    if (cancellation) this.#controller.abort(reasonFor(cancellation))
  }

  #changedCall(): HandlerCall {
    const { delivery, position, tries } = this.#native.details()
    if (this.#signal.aborted) this.#signal = (this.#controller = new AbortController()).signal
    if (position === undefined) return this.#ownCall(undefined, tries)
    // A retry gets a new copy, because the handler may have changed its record.
    if (tries > 1) return this.#ownCall(0, tries)
    this.#batch = this.#batches.get(delivery, () => this.#convert(false))
    return this.#recordCall(position)
  }

  #recordCall(position: number): HandlerCall {
    const shared = this.#batch!
    shared.count()
    return shared.isReadable ? new HandlerCall(this.#run, shared.batch, position, 1, this.#signal) : this.#ownCall(0, 1)
  }

  /** Returns a call with records that are converted for it alone. */
  #ownCall(position: 0 | undefined, tries: number): HandlerCall {
    return new HandlerCall(this.#run, this.#convert(position === 0), position, tries, this.#signal)
  }

  #convert(onlyRecord: boolean): ReceivedBatch {
    return ReceivedBatch.of(this.#native.batch(onlyRecord), this.#run.source)
  }

  /** Calls the handler. Returns whether the call has ended already. */
  #begin(call: HandlerCall): boolean {
    // The core is about to drop the worker, which returns the records.
    if (this.#run.signal?.aborted) return false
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

  #succeed(call: HandlerCall, result: unknown): boolean {
    if (isLazy(result)) {
      // A wrapper has hidden a generator function. That is no fault of the records.
      const error = refuse(`a handler ${NO_GENERATOR}; it cannot return a lazy iterator either`)
      call.report(error)
      if (this.#call === call) this.#native.fail(summaryOf(error), error, 'stop', false)
    }
    return this.#end(call)
  }

  async #fail(call: HandlerCall, error: unknown): Promise<void> {
    const isInvalid = isInvalidRecord(error)
    const isInterrupted =
      this.#call !== call || (!isInvalid && this.#native.isInterrupted(this.#run.signal?.aborted === true))
    call.report(error)
    const action = isInterrupted ? undefined : await call.decide(error)
    if (!this.#end(call)) return
    this.#native.fail(summaryOf(error), error, action, isInvalid)
    this.#advance(true)
  }

  /** Returns whether the core is still waiting for the call. */
  #end(call: HandlerCall): boolean {
    call.end()
    if (this.#call !== call) return false
    this.#call = undefined
    return true
  }
}

/** Returns the reason of an aborted signal. `undefined` stands for Node's `AbortError`. */
function reasonFor(cancellation: Cancellation): DOMException | undefined {
  if (cancellation === 'stop') return undefined
  return cancellation === 'timeout'
    ? new DOMException('the handler has exceeded maxAckExtensionMs', 'TimeoutError')
    : new DOMException('the consumer has lost its lease, or the subscription was moved or recreated', 'AbortError')
}
