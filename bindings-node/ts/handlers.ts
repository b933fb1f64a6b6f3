/** Runs a consumer's handlers. The core schedules the work and applies the failure policy. */
import { AsyncLocalStorage, AsyncResource } from 'node:async_hooks'
import { types } from 'node:util'

import { ReceivedBatch, type Source } from './batch.js'
import { isInvalidRecord } from './codec.js'
import { fromNative } from './errors.js'
import type { HandlerFailure } from './events.js'
import { decide, type FailureAction } from './failures.js'
import type { NativeConsumer, Question } from './native.js'
import type { HandlerOptions } from './options.js'
import { ask, serve, type KeepAlive } from './port.js'
import { BatchRecord } from './record.js'
import type { Tracing } from './tracing.js'
import { describe, messageOf, refuse, toText } from './values.js'

/** The second argument of a handler. */
export interface HandlerContext {
  /** The attempt number, starting at 1. */
  readonly tries: number
  /**
   * Aborted when the consumer begins to stop. A handler can then throw to leave its records to the next consumer:
   * neither `onError` nor `onFailure` applies, and the attempt does not count. Otherwise `stop` waits for the
   * handler, up to its timeout.
   */
  readonly signal: AbortSignal
}

/** Options of `consumer.run` and `consumer.runRecords`. */
export interface RunOptions<T = unknown> extends HandlerOptions {
  /**
   * Chooses the action after every failed attempt. If it returns nothing, `retries` and `onError` apply. If it throws,
   * the consumer stops.
   */
  onFailure?: ((failure: HandlerFailure<T>) => FailureAction | void | Promise<FailureAction | void>) | undefined
  /**
   * Aborting ends the run immediately and returns the records in progress to the server. The consumer keeps running.
   */
  signal?: AbortSignal | undefined
}

const NO_GENERATOR = 'cannot be a generator, because a call would not run its code'

/** One call of a handler. */
class Handling {
  isAtWork = true

  constructor(
    readonly consumer: NativeConsumer,
    readonly keepAlive: KeepAlive,
    readonly left: Promise<unknown>[],
  ) {}

  /** Registers a call that completes only after the handler. The run waits for it instead of the handler. */
  leave(call: Promise<unknown>): void {
    this.left.push(call.catch(() => undefined))
  }
}

const handlings = new AsyncLocalStorage<Handling>()

/** Returns the calling handler if it belongs to this consumer, or to the client with this `KeepAlive`. */
export function callingHandler(of: NativeConsumer | KeepAlive): Handling | undefined {
  const handling = handlings.getStore()
  return handling?.isAtWork && (handling.consumer === of || handling.keepAlive === of) ? handling : undefined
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

/** @internal */
export async function runHandlers<T>(
  { consumer, subscription, keepAlive, source, tracing, report }: Runner,
  records: boolean,
  handler: (given: never, context: HandlerContext) => unknown,
  { onFailure, signal, ...settings }: RunOptions<T> = {},
): Promise<void> {
  checkFunction('a handler', handler)
  if (onFailure !== undefined && onFailure !== null) checkFunction('onFailure', onFailure)
  const stopping = new AbortController()
  const left: Promise<unknown>[] = []
  const handle = async ({ reply, batch: received, tries = 1 }: Question) => {
    // The consumer was stopped or paused while the call waited for the event loop.
    if (!received) return reply.give('null')
    const batch = ReceivedBatch.of<T>(received, source)
    const call = (): unknown => {
      const context = { tries, signal: stopping.signal }
      if (!records) return handler(batch as never, context)
      const record = batch.records[0] as BatchRecord<T>
      const decoding = source.decode && BatchRecord.decode(record)
      return decoding ? decoding.then(() => handler(record as never, context)) : handler(record as never, context)
    }
    try {
      let result: unknown
      if (tracing === undefined) result = await call()
      else await tracing.process(subscription, batch, !records, async () => (result = await call()))
      if (!types.isGeneratorObject(result)) return reply.give('null')
      // A wrapper has hidden a generator function. That is no fault of the records.
      const error = refuse(`a handler ${NO_GENERATOR}`)
      report({ error, batch, tries })
      reply.fail(summaryOf(error), error, 'stop')
    } catch (error) {
      const failure = { error, batch, tries }
      const isInvalid = isInvalidRecord(error)
      const isInterrupted = !isInvalid && reply.isInterrupted(signal?.aborted === true)
      if (![stopping.signal, signal].some((each) => each && isAbortBy(each, error))) report(failure)
      const action = isInterrupted ? undefined : await decide(subscription, failure, onFailure)
      reply.fail(summaryOf(error), error, action, isInvalid)
    }
  }
  const begin = (question: Question) => {
    const handling = new Handling(consumer, keepAlive, left)
    // `onFailure` counts as part of the handler.
    void handlings.run(handling, handle, question).finally(() => (handling.isAtWork = false))
  }
  // Handlers see the caller's `AsyncLocalStorage`. Each call has a resource of its own, which `enterWith` may change.
  const caller = new AsyncResource('hstreamdb.run')
  const beginApart = (question: Question) =>
    new AsyncResource('hstreamdb.handler').runInAsyncScope(begin, null, question)
  // `null` signals that the consumer is stopping.
  const served = serve((question: Question | null) =>
    question ? caller.runInAsyncScope(beginApart, null, question) : stopping.abort(),
  )
  try {
    const by = { handler: served.to, options: toText(settings), records }
    await ask(keepAlive, 'run handlers', { signal }, (...to) => consumer.run(...to, by))
  } catch (error) {
    throw fromNative(error)
  } finally {
    await Promise.all(left)
    served.stop()
    stopping.abort()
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

/** Whether a handler has only followed its signal. Node's functions give the signal's reason as the cause. */
function isAbortBy({ aborted, reason }: AbortSignal, error: unknown): boolean {
  return aborted && (error === reason || (error as Error | null | undefined)?.cause === reason)
}

/** Returns the class and message of an exception. They become the reason of a dead letter. */
function summaryOf(error: unknown): string {
  const name = (error as Error | null | undefined)?.name
  return typeof name === 'string' ? `${name}: ${messageOf(error)}` : messageOf(error)
}
