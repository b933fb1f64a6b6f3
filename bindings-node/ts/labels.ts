/** Converts between the values of a typed record and the type labels that store them, such as `{ $timestamp: … }`. */
import { types } from 'node:util'

import { Decimal } from './decimal.js'
import { native } from './errors.js'
import { binding } from './native.js'
import { rowsOf } from './row-values.js'
import { isBytes, isOpaque, isPlain, refuse } from './values.js'

/** Maximum nesting depth of an HRecord. It also ends a cycle. */
const MAX_DEPTH = 30
const TIMESTAMP = /^(\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d)(?:\.(\d{1,9}))?Z$/

/** Returns a copy with labels for dates, decimals, bytes and large integers. The outbox checks all other values. */
export function withLabels(value: unknown, path: (string | number)[] = []): unknown {
  if (typeof value === 'bigint') return integer(value)
  if (typeof value !== 'object' || value === null) return value
  if (value instanceof Decimal) return { $numberDecimal: value.digits }
  if (types.isDate(value)) return timestamp(value, path)
  if (isBytes(value)) return { $binary: { base64: Buffer.from(value).toString('base64'), subType: '00' } }
  if (path.length >= MAX_DEPTH) throw invalid(path, `it is nested deeper than ${MAX_DEPTH} levels, or contains itself`)
  if (typeof (value as { toJSON?: unknown }).toJSON === 'function' && !isPlain(value) && !Array.isArray(value))
    return value
  if (Array.isArray(value) || types.isSet(value)) return Array.from(value, (item, index) => inner(item, index, path))
  if (types.isMap(value)) return new Map(Array.from(value, ([key, item]) => [key, inner(item, String(key), path)]))
  if (types.isTypedArray(value) || types.isNativeError(value) || types.isBoxedPrimitive(value) || isOpaque(value))
    return value
  const copy: Record<string, unknown> = { ...value }
  for (const name of Object.keys(copy)) copy[name] = inner(copy[name], name, path)
  return copy
}

function inner(value: unknown, step: string | number, path: (string | number)[]): unknown {
  path.push(step)
  const labelled = withLabels(value, path)
  path.pop()
  return labelled
}

function integer(value: bigint): unknown {
  const number = Number(value)
  if (Number.isSafeInteger(number)) return number
  return BigInt.asIntN(64, value) === value ? { $numberLong: String(value) } : { $numberDecimal: String(value) }
}

function timestamp(date: Date, path: (string | number)[]): unknown {
  if (Number.isNaN(date.getTime())) throw invalid(path, 'the Date is invalid')
  return { $timestamp: date.toISOString().replace('.000Z', 'Z') }
}

function invalid(path: (string | number)[], reason: string): Error {
  const steps = path.map((step, index) => (typeof step === 'number' ? `[${step}]` : index > 0 ? `.${step}` : step))
  return refuse(
    `${path.length > 0 ? `field ${JSON.stringify(steps.join(''))}` : 'the value'} cannot be stored: ${reason}`,
  )
}

/** Replaces the labels in the fields or items of parsed JSON with native values, in place. */
export function replaceLabels(holder: unknown): unknown {
  if (typeof holder !== 'object' || holder === null) return holder
  const fields = holder as Record<string, unknown>
  for (const name of Object.keys(fields)) {
    const value = fields[name]
    if (typeof value !== 'object' || value === null) continue
    const names = Array.isArray(value) ? [] : Object.keys(value)
    const isLabel = names.length === 1 && names[0]!.startsWith('$')
    fields[name] = isLabel ? valueOf(names[0]!, value as Record<string, unknown>) : replaceLabels(value)
  }
  return holder
}

/** Reads the most common forms directly, and leaves all others to the core. */
function valueOf(label: string, object: Record<string, unknown>): unknown {
  const text = object[label]
  if (typeof text === 'string') {
    if (label === '$numberLong' && /^-?[1-9]\d{0,14}$/.test(text)) return Number(text)
    if (label === '$numberDecimal' && Decimal.isValid(text)) return new Decimal(text)
    const [, seconds, fraction = ''] = (label === '$timestamp' && TIMESTAMP.exec(text)) || []
    const date = seconds && new Date(`${seconds}.${fraction.padEnd(3, '0').slice(0, 3)}Z`)
    // `Date` moves a day such as 30 February into the next month.
    if (date && date.getUTCDate() === Number(seconds.slice(8, 10))) return date
  }
  const payload = Buffer.from(JSON.stringify({ value: object }))
  const { value } = rowsOf(native(() => binding.payloadRow(payload, false, true)))[0]!
  // An ordinary object, such as `{ $ref: … }`, can contain labels.
  return isPlain(value) ? replaceLabels(object) : value
}
