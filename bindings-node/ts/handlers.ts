/** Handlers of a consumer. The core decides what is handled when, and what is done about failures. */
import { AsyncLocalStorage } from 'node:async_hooks'

import { fromNative } from './errors.js'
import type { NativeConsumer, Question } from './native.js'
import type { HandlerOptions } from './options.js'
import { ask, serve, type KeepAlive } from './port.js'
import { ReceivedBatch } from './record.js'
import { toText } from './values.js'

/** What a handler is told beside its batch or record. */
export interface HandlerContext {
  /** The how manyth try it is, from 1. */
  readonly tries: number
  /**
   * Aborted when the consumer is to stop: a handler that then throws leaves its records to the next consumer. `stop` waits for
   * handlers that go on, as long as its timeout allows.
   */
  readonly signal: AbortSignal
}

/** A handler that has thrown. */
export interface HandlerFailure {
  /** What it has thrown. */
  readonly error: unknown
  /** What it was given; for `runRecords` a batch of one record. */
  readonly batch: ReceivedBatch
  /** How often it was tried. */
  readonly tries: number
}

/**
 * What is done about a failure: `skip` leaves the records to be delivered again, `acknowledge` passes over them, `stop` stops the
 * consumer, and a number gives them to the handler again after so many milliseconds.
 */
export type FailureAction = 'skip' | 'acknowledge' | 'stop' | number

/** Options of `consumer.run` and `consumer.runRecords`. */
export interface RunOptions extends HandlerOptions {
  /** Decides about every failed try in place of `retries` and `onError`. */
  onFailure?: ((failure: HandlerFailure) => FailureAction | Promise<FailureAction>) | undefined
  /** Aborting it ends the run at once; what is being handled stays unacknowledged. The consumer goes on. */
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

  /** A call that ends after the handler, which therefore does not wait for it; the run does. */
  leave(call: Promise<unknown>): void {
    this.left.push(call.catch(() => undefined))
  }
}

const handlings = new AsyncLocalStorage<Handling>()

/** The handler that is calling, if it is one of this consumer, or of a consumer of the client with this `KeepAlive`. */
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
    // The decision about a failure is waited for, too.
    void handlings.run(handling, handle, question).finally(() => (handling.isAtWork = false))
  }
  const decide = async (failure: HandlerFailure): Promise<FailureAction | undefined> => {
    try {
      return await onFailure?.(failure)
    } catch {
      // As in every language: who cannot decide stops.
      return 'stop'
    }
  }
  // Nothing instead of a question says that the consumer is to stop.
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

/** What was thrown, in one line. */
export function messageOf(thrown: unknown): string {
  return thrown instanceof Error || typeof (thrown as Error | null)?.message === 'string'
    ? (thrown as Error).message
    : String(thrown)
}
