/** Failed handler calls: how they are reported, and the action that follows them. */
import { inspect } from 'node:util'

import type { HandlerFailure } from './events.js'
import { log } from './logger.js'
import { messageOf } from './values.js'
import { warn } from './warnings.js'

const ACTIONS = ['skip', 'acknowledge', 'nack', 'reject', 'stop']
/** Maximum number of exceptions that are searched for causes. */
const MAX_CAUSES = 16

/**
 * The response to a handler failure.
 *
 * - `skip` leaves the records for redelivery after the ack timeout.
 * - `nack` returns them for redelivery after the subscription's back-off.
 * - `reject` moves them to the dead-letter stream.
 * - `acknowledge` acknowledges them anyway.
 * - `stop` stops the consumer.
 * - A number retries the handler after that many milliseconds.
 */
export type FailureAction = 'skip' | 'acknowledge' | 'nack' | 'reject' | 'stop' | number

/** Logs an exception of the application's function `actor`, with its stack and causes, and what happens next. */
export function logFailure(
  actor: string,
  subscription: string,
  { error, batch, tries }: HandlerFailure,
  nextStep?: string,
): void {
  const [first] = batch.ids
  const subject = batch.length === 1 ? `record ${first}` : `${batch.length} records from ${first}`
  const count = batch.deliveryCount ?? 1
  const attempt = `attempt ${count}${tries > 1 ? `, try ${tries}` : ''}`
  const outcome = nextStep === undefined ? '' : `\n(${nextStep})`
  log(
    'error',
    `${actor} of subscription "${subscription}" failed on ${subject} (${attempt}): ${inspect(error)}${outcome}`,
  )
}

/** Returns the messages of an exception's causes, including the errors of an `AggregateError`, the nearest first. */
export function causesOf(error: unknown): string[] {
  const found = new Set([error])
  const messages: string[] = []
  try {
    for (const outer of found) {
      if (outer !== error) messages.push(messageOf(outer))
      const { name, cause, errors } = Object(outer) as Partial<AggregateError>
      for (const inner of [cause, ...(name === 'AggregateError' ? (errors ?? []) : [])]) {
        if (inner !== undefined && inner !== null && found.size < MAX_CAUSES) found.add(inner)
      }
    }
  } catch {
    // A getter or `toString` of the application has thrown. The failure is still reported.
  }
  return messages
}

/** Asks `onFailure` for the action. `undefined` leaves the choice to the options. */
export async function decide<T>(
  subscription: string,
  failure: HandlerFailure<T>,
  onFailure: ((failure: HandlerFailure<T>) => unknown) | undefined,
): Promise<FailureAction | undefined> {
  try {
    const action = await onFailure?.(failure)
    if (typeof action === 'number') {
      if (action >= 0 && action < Infinity) return action
      const effect = action === Infinity ? 'retries and onError apply' : 'the handler is retried at once'
      warn(`onFailure of subscription "${subscription}" returned a negative or non-finite delay, so ${effect}`)
      return action
    }
    // A callback that only logs may return its logger.
    if (typeof action !== 'string') return undefined
    if (ACTIONS.includes(action)) return action as FailureAction
    log('error', `onFailure of subscription "${subscription}" returned "${action}", not one of ${ACTIONS.join(', ')}`)
    return undefined
  } catch (error) {
    logFailure('onFailure', subscription, { ...failure, error })
    return 'stop'
  }
}
