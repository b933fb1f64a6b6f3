/** Acknowledges, returns and rejects records. */
import { native } from './errors.js'
import type { NativeAcker } from './native.js'
import { describe, refuse } from './values.js'

/** The `delivery` that stands for the latest delivery of each record. */
export const LATEST_DELIVERY = 0

/** Takes ids as a column, and the `delivery` of their batch. */
export interface Acker {
  ack(ids: BigUint64Array, delivery: number): void
  nack(ids: BigUint64Array, delivery: number, delayMs: number | undefined): void
  postpone(ids: BigUint64Array, delivery: number, delayMs: number): void
  extend(ids: BigUint64Array, delivery: number): void
  reject(ids: BigUint64Array, delivery: number, reason: string): void
}

/** @internal */
export function wrapAcker(inner: NativeAcker): Acker {
  return {
    ack: (ids, delivery) => native(() => inner.ack(ids, delivery)),
    nack: (ids, delivery, delayMs) =>
      native(() => inner.nack(ids, delivery, delayMs == null ? undefined : delayOf(delayMs))),
    postpone: (ids, delivery, delayMs) => native(() => inner.postpone(ids, delivery, delayOf(delayMs))),
    extend: (ids, delivery) => native(() => inner.extend(ids, delivery)),
    reject: (ids, delivery, reason) => native(() => inner.reject(ids, delivery, reason)),
  }
}

export function ackerOf({ acker }: { acker?: Acker | undefined }): Acker {
  if (acker === undefined) throw refuse('records from a reader cannot be acknowledged, nacked or rejected')
  return acker
}

function delayOf(delayMs: unknown): number {
  if (typeof delayMs !== 'number') throw refuse(`a delay is a number of milliseconds, not ${describe(delayMs)}`)
  return delayMs
}
