/** Runs a consumer's handlers. The core schedules the work and applies the failure policy. */
import { AsyncLocalStorage } from 'node:async_hooks'

import { fromNative } from './errors.js'
import type { NativeConsumer, Question } from './native.js'
import type { HandlerOptions } from './options.js'
import { ask, serve, type KeepAlive } from './port.js'
import { ReceivedBatch } from './record.js'
import { toText } from './values.js'

/** The second argument of a handler. */
export interface HandlerContext {
  /** The attempt number, starting at 1. */
  readonly tries: number
  /**
   * Aborted when the consumer begins to stop. A handler can then throw to leave its records to the next consumer.
   * Otherwise `stop` waits for the handler, up to its timeout.
   */
  readonly signal: AbortSignal
}

/** A failed handler attempt, passed to `onFailure`. */
export interface HandlerFailure {
  /** The value that the handler threw. */
  readonly error: unknown
  /** The batch that the handler received; for `runRecords`, a batch of one record. */
  readonly batch: ReceivedBatch
  /** Number of attempts so far. */
  readonly tries: number
}

/**
 * The response to a handler failure.
 *
 * - `skip` leaves the records for redelivery.
 * - `acknowledge` acknowledges them anyway.
 * - `stop` stops the consumer.
 * - A number retries the handler after that many milliseconds.
 */
export type FailureAction = 'skip' | 'acknowledge' | 'stop' | number

/** Options of `consumer.run` and `consumer.runRecords`. */
export interface RunOptions extends HandlerOptions {
  /** Chooses the action after every failed attempt. Overrides `retries` and `onError`. */
  onFailure?: ((failure: HandlerFailure) => FailureAction | Promise<FailureAction>) | undefined
  /**
   * Aborting ends the run immediately and leaves the records in progress unacknowledged. The consumer keeps running.
   */
  signal?: AbortSignal | undefined
}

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

export async function runHandlers(
  consumer: NativeConsumer,
  keepAlive: KeepAlive,
  ack: (ids: BigUint64Array) => void,
  records: boolean,
  handler: (batch: ReceivedBatch, context: HandlerContext) => unknown,
  { onFailure, signal, ...settings }: RunOptions = {},
): Promise<void> {
  const stopping = new AbortController()
  const left: Promise<unknown>[] = []
  const handle = async ({ reply, batch: received, tries = 1 }: Question) => {
    // The consumer was stopped while the call waited for the event loop.
    if (!received) return reply.give('null')
    const batch = ReceivedBatch.of(received, ack)
    try {
      await handler(batch, { tries, signal: stopping.signal })
      reply.give('null')
    } catch (error) {
      const action = await decide({ error, batch, tries })
      reply.fail(messageOf(error), error, action)
    }
  }
  const begin = (question: Question) => {
    const handling = new Handling(consumer, keepAlive, left)
    // `onFailure` counts as part of the handler.
    void handlings.run(handling, handle, question).finally(() => (handling.isAtWork = false))
  }
  const decide = async (failure: HandlerFailure): Promise<FailureAction | undefined> => {
    try {
      return await onFailure?.(failure)
    } catch {
      // If `onFailure` throws, the consumer stops, as in the other bindings.
      return 'stop'
    }
  }
  // `null` signals that the consumer is stopping.
  const served = serve((question: Question | null) => (question ? begin(question) : stopping.abort()))
  const by = { handler: served.to, options: toText(settings), records, decides: onFailure !== undefined }
  try {
    await ask(keepAlive, 'run handlers', { signal }, (...to) => consumer.run(...to, by))
  } catch (error) {
    throw fromNative(error)
  } finally {
    await Promise.all(left)
    served.stop()
    stopping.abort()
  }
}

/** Returns the message of a thrown value. */
export function messageOf(thrown: unknown): string {
  return thrown instanceof Error || typeof (thrown as Error | null)?.message === 'string'
    ? (thrown as Error).message
    : String(thrown)
}
