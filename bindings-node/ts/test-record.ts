/** Records for the unit tests of handlers. */
import { LATEST_DELIVERY, reasonOf } from './acker.js'
import { conversionsOf, type CodecOption } from './codec.js'
import { native } from './errors.js'
import { encodeFields, hrecordJson } from './fields.js'
import { nativeRecordOf, withLabels } from './labels.js'
import { binding } from './native.js'
import { ready, type Attributes } from './outbox.js'
import { RecordId } from './record-id.js'
import { BatchRecord, withNames, type Origin, type ReceivedRecord } from './record.js'
import { isBytes, refuse, refuseNativeOption } from './values.js'
import { warnOfUnknown } from './warnings.js'

/** Options of `testRecord`. The `codec` only encodes the payload. */
export interface TestRecordOptions<T> extends CodecOption<T> {
  /** Default: none. */
  key?: string | undefined
  /** Default: none. */
  attributes?: Attributes | undefined
  /** Default: 0-0-0. */
  id?: RecordId | undefined
  /** Default: 1. */
  deliveryCount?: number | undefined
  /** Default: false. */
  isLastAttempt?: boolean | undefined
  /** Default: now. */
  publishTime?: Date | undefined
}

/** A call of `ack`, `nack`, `postpone` or `reject`. */
export type Settlement =
  | { action: 'ack' }
  | { action: 'nack'; delayMs: number | undefined }
  | { action: 'postpone'; delayMs: number }
  | { action: 'reject'; reason: string }

/** A record that comes from no server. */
export interface TestRecord<T> extends ReceivedRecord<T> {
  /** The calls of `ack`, `nack`, `postpone` and `reject`, in order. With a consumer, only the first takes effect. */
  readonly settlements: Settlement[]
}

/** Returns a received record with this `value`, to pass to a handler. Throws if the value cannot be stored. */
export function testRecord<T>(value: T, options: TestRecordOptions<T> = {}): TestRecord<T> {
  const known = ['codec', 'key', 'attributes', 'id', 'deliveryCount', 'isLastAttempt', 'publishTime']
  refuseNativeOption(options)
  warnOfUnknown('testRecord', options, known)
  const { id = new RecordId(0n, 0n, 0), deliveryCount = 1, isLastAttempt = false, publishTime = new Date() } = options
  const conversions = conversionsOf(options.codec)
  const isRaw = conversions === undefined && (typeof value === 'string' || isBytes(value))
  const stored = isRaw ? value : (conversions?.store ?? withLabels)(value)
  const hrecord = !isRaw && !isBytes(stored) && encodeFields(stored).hrecord
  const { payload, key, attributes, refusal } = ready(
    hrecord ? '' : (stored as string | Uint8Array),
    options.key,
    options.attributes,
  )
  if (refusal !== undefined) throw refuse(refusal)
  const json = hrecord ? hrecordJson(stored as object, true) : ''
  const bytes = hrecord ? native(() => binding.hrecordPayload(json)) : Buffer.from(payload)
  const settlements: Settlement[] = []
  const origin: Origin = {
    objects: {
      has: () => hrecord,
      create: () => (conversions ? JSON.parse(json) : nativeRecordOf(JSON.parse(json))),
    },
    acker: {
      ack: () => settlements.push({ action: 'ack' }),
      nack: (_ids, _delivery, delayMs) => settlements.push({ action: 'nack', delayMs }),
      postpone: (_ids, _delivery, delayMs) => settlements.push({ action: 'postpone', delayMs }),
      extend: () => undefined,
      reject: (_ids, _delivery, reason) => settlements.push({ action: 'reject', reason: reasonOf(reason) }),
    },
    decode: () => value,
    deliveryCount,
    isLastAttempt,
    delivery: LATEST_DELIVERY,
    publishTimeMs: publishTime.getTime(),
  }
  const pairs = [...new Map(attributes as [string, string][])].sort(([one], [other]) => (one < other ? -1 : 1))
  return Object.assign(new BatchRecord<T>(id, key, bytes, withNames(pairs), origin, 0), { settlements })
}
