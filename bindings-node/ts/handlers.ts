/** Runs a consumer's handlers. The core schedules the work and applies the failure policy. */
import { AsyncResource } from 'node:async_hooks'

import { fromNative } from './errors.js'
import type { HandlerFailure } from './events.js'
import type { FailureAction } from './failures.js'
import { NO_GENERATOR, type Run, type Runner } from './handler-call.js'
import type { HandlerContext } from './handler-context.js'
import type { NativeWorker } from './native.js'
import type { HandlerOptions } from './options.js'
import { ask, serve } from './port.js'
import { SharedBatches } from './shared-batches.js'
import { describe, refuse, toText } from './values.js'
import { Worker } from './worker.js'

/** Options of `consumer.run` and `consumer.runRecords`. */
export interface RunOptions<T = unknown> extends HandlerOptions {
  /**
   * Chooses the action after every exception and timeout. If it returns nothing, `retries` and `onError` apply. If
   * it throws, the consumer stops.
   */
  onFailure?: ((failure: HandlerFailure<T>) => FailureAction | void | Promise<FailureAction | void>) | undefined
  /**
   * Aborting ends the run immediately and returns the records in progress to the server. The consumer keeps running.
   */
  signal?: AbortSignal | undefined
}

/** @internal */
export async function runHandlers<T>(
  runner: Runner,
  records: boolean,
  handler: (given: never, context: HandlerContext) => unknown,
  { onFailure, signal, ...settings }: RunOptions<T> = {},
): Promise<void> {
  checkFunction('a handler', handler)
  if (onFailure !== undefined && onFailure !== null) checkFunction('onFailure', onFailure)
  // Handlers see the caller's `AsyncLocalStorage`.
  const scope = new AsyncResource('hstreamdb.run')
  const run: Run = { ...runner, handler, onFailure, signal, scope, left: [] }
  const batches = new SharedBatches()
  const workers: Worker[] = []
  // The message is a new worker, or the index of one that must be polled.
  const served = serve((message: NativeWorker | number) => {
    if (typeof message !== 'number') {
      batches.addWorker()
      message = workers.push(new Worker(message, run, batches)) - 1
    }
    const worker = workers[message]!
    scope.runInAsyncScope(() => worker.wake())
  })
  try {
    const by = { handler: served.to, options: toText(settings), records }
    await ask(runner.keepAlive, 'run handlers', { signal }, (...to) => runner.consumer.run(...to, by))
  } catch (error) {
    throw fromNative(error)
  } finally {
    await Promise.all(run.left)
    served.stop()
    for (const worker of workers) worker.end()
  }
}

/** Refuses a value whose call would fail, or would not run its code. */
function checkFunction(noun: string, given: unknown): void {
  if (typeof given !== 'function') throw refuse(`${noun} is a function, not ${describe(given)}`)
  // Unlike `types.isGeneratorFunction`, the tag also identifies a bound generator function.
  if (Object.prototype.toString.call(given).endsWith('GeneratorFunction]')) throw refuse(`${noun} ${NO_GENERATOR}`)
  const isClass = /^class\b/.test(Function.prototype.toString.call(given)) && Object.hasOwn(given, 'prototype')
  if (isClass) throw refuse(`${noun} is a function, not a class`)
}
