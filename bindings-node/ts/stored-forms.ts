/** Remembers the stored form of values that JavaScript cannot hold exactly, so that they can be written back. */
import { types } from 'node:util'

import { Decimal } from './decimal.js'

const TIME = /^(\d{4}-\d\d-\d\d)(?:[T ]((?:[01]\d|2[0-3]):\d\d:\d\d)(?:\.(\d{1,9}))?(Z|[+-]\d\d:\d\d)?)?$/
/** The times that `Date` reads exactly, and whose day exists in every year. */
const ORDINARY_TIME =
  /^\d{4}-(?!02-(?:29|3)|(?:0[469]|11)-31)(?:0[1-9]|1[0-2])-(?:0[1-9]|[12]\d|3[01])T(?:[01]\d|2[0-3]):[0-5]\d:[0-5]\d(?:\.\d{3})?Z$/
const SUBMILLISECONDS = /\.\d{3}(\d*[1-9]\d*)/

/** The text of a `DATE`, of a time without a zone, or of a timestamp with more digits than milliseconds. */
const texts = new WeakMap<Date, { time: number; text: string }>()
let count = 0

/** The number of dates that have been given a stored form. */
export function rememberedDates(): number {
  return count
}

function remember(date: Date, text: string): Date {
  texts.set(date, { time: date.getTime(), text })
  count += 1
  return date
}

/** Keeps what a `Date` lacks of the text of the `DATE` or `TIMESTAMP` from which it was made. */
export function readDate(date: Date, text: string): Date {
  if (!text.includes(':')) return remember(date, text)
  const finer = SUBMILLISECONDS.exec(text)?.[1]
  if (finer === undefined) return date
  return remember(date, text.endsWith('Z') ? text : date.toISOString().replace('Z', `${finer}Z`))
}

/** Parses a date or a time of ISO 8601. As in SQL, a time without a zone is in UTC. */
export function parseDate(text: string): Date | undefined {
  if (ORDINARY_TIME.test(text)) return new Date(text)
  const [, day, time, fraction = '', zone] = TIME.exec(text) ?? []
  if (day === undefined) return undefined
  const dayOfMonth = Number(day.slice(8))
  // `Date` moves a day such as 30 February into the next month.
  if (dayOfMonth > 28 && new Date(day).getUTCDate() !== dayOfMonth) return undefined
  const date = new Date(`${day}T${time ?? '00:00:00'}.${fraction.padEnd(3, '0').slice(0, 3)}${zone ?? 'Z'}`)
  if (Number.isNaN(date.getTime())) return undefined
  if (time !== undefined && zone === undefined) return remember(date, text)
  return time === undefined || fraction.length > 3 ? readDate(date, text) : date
}

/** Returns the text from which a `Date` was read, if the `Date` is unchanged and says less. */
export function exactTextOf(date: Date): string | undefined {
  const form = texts.get(date)
  return form?.time === date.getTime() ? form.text : undefined
}

/** Returns the ISO 8601 text of a valid `Date` in a typed record. */
export function textOfDate(date: Date): string {
  return exactTextOf(date) ?? date.toISOString().replace('.000Z', 'Z')
}

/** Returns a valid `Date` as a typed record stores it. */
export function storedDate(date: Date): object | string {
  const text = textOfDate(date)
  if (text.endsWith('Z')) return { $timestamp: text }
  return text.includes(':') ? text : { $date: text }
}

/** Gives the stored forms of the dates in `source` to their copies at the same places in `target`. */
export function copyStoredForms(source: unknown, target: unknown): void {
  if (source === target || typeof source !== 'object' || typeof target !== 'object' || !source || !target) return
  if (types.isDate(source)) {
    const text = exactTextOf(source)
    if (text !== undefined && types.isDate(target) && target.getTime() === source.getTime()) remember(target, text)
  } else if (types.isSet(source) && types.isSet(target)) {
    copyStoredForms([...source], [...target])
  } else if (types.isMap(source) && types.isMap(target)) {
    for (const [key, item] of source) copyStoredForms(item, target.get(key))
  } else if (!types.isTypedArray(source)) {
    for (const [name, field] of Object.entries(source)) copyStoredForms(field, Reflect.get(target, name))
  }
}

/** Returns bytes as a typed record stores them. */
export function storedBinary(bytes: Uint8Array): object {
  return { $binary: { base64: Buffer.from(bytes).toString('base64'), subType: '00' } }
}

/** Returns the stored form of a valid `Date`, a `Decimal` or bytes, which JSON would give another type. */
export function nativeLabelOf(value: unknown): object | string | undefined {
  if (types.isDate(value)) return Number.isNaN(value.getTime()) ? undefined : storedDate(value)
  if (value instanceof Decimal) return { $numberDecimal: value.digits }
  return types.isUint8Array(value) ? storedBinary(value) : undefined
}

/** Returns an integer as a record stores it. */
export function storedInteger(value: bigint): number | object {
  const number = Number(value)
  if (Number.isSafeInteger(number)) return number
  return BigInt.asIntN(64, value) === value ? { $numberLong: String(value) } : { $numberDecimal: String(value) }
}
