/** Acknowledges, returns and rejects records. */
import { native } from './errors.js'
import type { NativeAcker } from './native.js'
import { describe, refuse, summaryOf } from './values.js'

/** The `delivery` that stands for the latest delivery of each record. */
export const LATEST_DELIVERY = 0

/** Takes ids as a column, and the `delivery` of their batch. */
export interface Acker {
  ack(ids: BigUint64Array, delivery: number): void
  nack(ids: BigUint64Array, delivery: number, delayMs: number | undefined): void
  postpone(ids: BigUint64Array, delivery: number, delayMs: number): void
  extend(ids: BigUint64Array, delivery: number): void
  reject(ids: BigUint64Array, delivery: number, reason: unknown): void
}

/** Told when records are rejected. */
export type RejectionObserver = (ids: BigUint64Array, reason: string) => void

/** @internal */
export function wrapAcker(inner: NativeAcker, observe: RejectionObserver): Acker {
  return {
    ack: (ids, delivery) => native(() => inner.ack(ids, delivery)),
    nack: (ids, delivery, delayMs) =>
      native(() => inner.nack(ids, delivery, delayMs == null ? undefined : delayOf(delayMs))),
    postpone: (ids, delivery, delayMs) => native(() => inner.postpone(ids, delivery, delayOf(delayMs))),
    extend: (ids, delivery) => native(() => inner.extend(ids, delivery)),
    reject(ids, delivery, given) {
      const reason = reasonOf(given)
      native(() => inner.reject(ids, delivery, reason))
      observe(ids, reason)
    },
  }
}

export function ackerOf({ acker }: { acker?: Acker | undefined }): Acker {
  if (acker === undefined) throw refuse('records from a reader cannot be acknowledged, nacked or rejected')
  return acker
}

/** Returns the reason of a dead letter. */
export function reasonOf(given: unknown): string {
  if (given === undefined || given === null) throw refuse(`a reason is a string or an exception, not ${given}`)
  return summaryOf(given)
}

function delayOf(delayMs: unknown): number {
  if (typeof delayMs !== 'number') throw refuse(`a delay is a number of milliseconds, not ${describe(delayMs)}`)
  return delayMs
}
