/** Validates the idempotency keys and delivery times of appended records. */
import { types } from 'node:util'

import { RecordId } from './record-id.js'
import { checkUnicode, describe, refuse } from './values.js'

/** The options of `append` for deduplication and scheduled delivery. */
export interface AppendAnnotations {
  /**
   * Records with the same `key` and idempotency key are stored once within the stream's window, which is two minutes
   * unless set. The id of a repeat has `isDuplicate`.
   */
  idempotencyKey?: string | RecordId | null | undefined
  /** Subscriptions deliver the record no earlier than this time. A number is milliseconds since 1970. */
  deliverAt?: Date | number | null | undefined
  /** Subscriptions deliver the record no earlier than this many milliseconds after it is stored. */
  delayMs?: number | null | undefined
}

/** The options of `appendMany` for deduplication and scheduled delivery. See `AppendAnnotations`. */
export interface BulkAnnotations {
  /** One idempotency key for each payload. */
  idempotencyKeys?: readonly AppendAnnotations['idempotencyKey'][] | undefined
  /** One time for all payloads, or one for each. */
  deliverAt?: AppendAnnotations['deliverAt'] | readonly AppendAnnotations['deliverAt'][]
  /** One delay for all payloads, or one for each. */
  delayMs?: AppendAnnotations['delayMs'] | readonly AppendAnnotations['delayMs'][]
}

/** The validated annotations of a record. The empty string and `NaN` mean none. */
export interface Annotations {
  idempotencyKey: string
  deliverAtMs: number
  delayMs: number
}

export const ANNOTATIONS = ['idempotencyKey', 'deliverAt', 'delayMs'] as const
export const BULK_ANNOTATIONS = ['idempotencyKeys', 'deliverAt', 'delayMs'] as const

/** Gives a record its annotations, if there are any. */
export function addAnnotations(
  record: { annotations?: Annotations },
  { idempotencyKey, deliverAt, delayMs }: AppendAnnotations,
): void {
  if (idempotencyKey == null && deliverAt == null && delayMs == null) return
  record.annotations = {
    idempotencyKey: idempotencyKey == null ? '' : keyOf(idempotencyKey),
    deliverAtMs: deliverAt == null ? NaN : timeOf(deliverAt),
    delayMs: delayMs == null ? NaN : delayOf(delayMs),
  }
}

/** Gives each record of a bulk call its annotations. */
export function addBulkAnnotations(
  records: { annotations?: Annotations }[],
  { idempotencyKeys, deliverAt, delayMs }: BulkAnnotations,
): void {
  if (idempotencyKeys == null && deliverAt == null && delayMs == null) return
  // With one key for all, only the first record would be stored.
  if (idempotencyKeys != null && !Array.isArray(idempotencyKeys)) {
    throw refuse(`idempotencyKeys is a list with one key for each payload, not ${describe(idempotencyKeys)}`)
  }
  const byIndex = <T>(name: string, given: T | readonly T[]): ((index: number) => T) => {
    if (!Array.isArray(given)) return () => given as T
    if (given.length === records.length) return (index) => given[index] as T
    throw refuse(`${records.length} payloads need as many items in ${name}, not ${given.length}`)
  }
  const key = byIndex<AppendAnnotations['idempotencyKey']>('idempotencyKeys', idempotencyKeys)
  const time = byIndex('deliverAt', deliverAt)
  const delay = byIndex('delayMs', delayMs)
  records.forEach((record, at) =>
    addAnnotations(record, { idempotencyKey: key(at), deliverAt: time(at), delayMs: delay(at) }),
  )
}

function keyOf(given: unknown): string {
  if (given === '') throw refuse('an idempotency key must not be empty')
  if (typeof given === 'string') return checkUnicode(given, 'the idempotency key')
  if (given instanceof RecordId) return given.toString()
  throw refuse(`an idempotency key is a string or a RecordId, not ${describe(given)}`)
}

function timeOf(given: Date | number): number {
  const ms = types.isDate(given) ? given.getTime() : given
  if (Number.isFinite(ms)) return Math.ceil(ms)
  throw refuse(`deliverAt is a valid Date or milliseconds since 1970, not ${shown(ms)}`)
}

function delayOf(given: number): number {
  if (Number.isFinite(given) && given >= 0) return Math.ceil(given)
  throw refuse(`delayMs is a number of milliseconds from 0, not ${shown(given)}`)
}

function shown(value: unknown): string {
  return typeof value === 'number' ? String(value) : describe(value)
}
