/** Acknowledges, returns and rejects records. */
import { native } from './errors.js'
import type { NativeAcker } from './native.js'
import { refuse } from './values.js'

/** Takes ids as a column. */
export interface Acker {
  ack(ids: BigUint64Array): void
  nack(ids: BigUint64Array, delayMs: number | undefined): void
  reject(ids: BigUint64Array, reason: string): void
}

/** @internal */
export function wrapAcker(inner: NativeAcker): Acker {
  return {
    ack: (ids) => native(() => inner.ack(ids)),
    nack: (ids, delayMs) => native(() => inner.nack(ids, delayMs)),
    reject: (ids, reason) => native(() => inner.reject(ids, reason)),
  }
}

export function ackerOf({ acker }: { acker?: Acker | undefined }): Acker {
  if (acker === undefined) throw refuse('records from a reader cannot be acknowledged, nacked or rejected')
  return acker
}
