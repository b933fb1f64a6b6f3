/**
 * The types that a schema declares, as far as they decide how stored JSON is passed to it.
 *
 * A shape converts only values that the schema would refuse, such as a list for a `Set`. It validates nothing.
 */
import { types } from 'node:util'

import { Decimal } from './decimal.js'
import { labelNameOf, mapFields, mapItems, nativeOf } from './labels.js'
import { LongNumber, isWrittenAs, withoutExponent } from './long-numbers.js'
import { SqlDate, SqlInterval, SqlTime } from './sql-times.js'
import { parseDate, textOfDate } from './stored-forms.js'
import { isPlain } from './values.js'

/** How well a stored value suits a shape. */
export const enum Fit {
  None,
  /** An object has null where the schema takes only a missing field, or the reverse. */
  OtherAbsence,
  Converted,
  Exact,
}

export interface Shape {
  /** Selects the member of a union. */
  fit(stored: unknown): Fit
  /** Returns the input for the schema, and leaves `stored` unchanged. */
  read(stored: unknown): unknown
  /** Whether the shape can be the discriminator of a union. */
  readonly isLiteral?: boolean
  /** Whether `read` returns strings, numbers and booleans as they are. */
  readonly keepsPrimitives?: boolean
  /** The fields of an object that declares no others. */
  readonly fields?: ReadonlyMap<string, Shape> | undefined
  /** Whether the schema replaces a missing value. */
  readonly hasDefault?: boolean | undefined
  /** Whether an object converts between null and a missing field. */
  readonly convertsAbsence?: boolean
}

/** Returns another form of a native value, or `undefined` if that would lose something. */
type Conversion = (value: unknown) => unknown

function scalar(accepts: (value: unknown) => boolean, convert: Conversion = () => undefined): Shape {
  const converted = (stored: unknown, value: unknown) => {
    const result = convert(value)
    if (result === undefined || !(stored instanceof LongNumber)) return result
    return stored.digits === undefined ? undefined : convert(new Decimal(stored.digits))
  }
  return {
    fit(stored) {
      const value = nativeOf(stored)
      return accepts(value) ? Fit.Exact : converted(stored, value) === undefined ? Fit.None : Fit.Converted
    },
    read(stored) {
      const value = nativeOf(stored)
      return accepts(value) ? value : (converted(stored, value) ?? value)
    },
  }
}

const keepingPrimitives = (shape: Shape): Shape => ({ ...shape, keepsPrimitives: true })
const withoutTrailingZeros = (digits: string) => (digits.includes('.') ? digits.replace(/\.?0*$/, '') : digits)

function toBigInt(value: unknown): bigint | undefined {
  if (typeof value === 'number') return Number.isInteger(value) ? BigInt(value) : undefined
  const digits = value instanceof Decimal ? withoutTrailingZeros(value.digits) : value
  return typeof digits === 'string' && /^-?\d+$/.test(digits) ? BigInt(digits) : undefined
}

function toNumber(value: unknown): number | undefined {
  if (typeof value === 'bigint') {
    const number = Number(value)
    return Number.isFinite(number) && BigInt(number) === value ? number : undefined
  }
  if (!(value instanceof Decimal)) return undefined
  const number = Number(value.digits)
  return isWrittenAs(number, withoutTrailingZeros(value.digits)) ? number : undefined
}

function toDecimal(value: unknown): Decimal | undefined {
  if (value instanceof Decimal) return value
  const digits = typeof value === 'number' || typeof value === 'bigint' ? withoutExponent(String(value)) : value
  return typeof digits === 'string' && Decimal.isValid(digits) ? new Decimal(digits) : undefined
}

function toText(value: unknown): string | undefined {
  return types.isDate(value) ? textOfDate(value) : value instanceof Decimal ? value.digits : undefined
}

/** Takes a date, or a time at midnight UTC. */
function toDay(value: unknown): string | undefined {
  const date = typeof value === 'string' ? parseDate(value) : value
  return types.isDate(date) ? /^(.{10})([T ]00:00:00(\.0+)?Z?)?$/.exec(textOfDate(date))?.[1] : undefined
}

function toClass(Class: { new (text: string): object; isValid(text: string): boolean }): Conversion {
  return (text) => (typeof text === 'string' && Class.isValid(text) ? new Class(text) : undefined)
}

const toDate: Conversion = (value) => (typeof value === 'string' ? parseDate(value) : undefined)

const CLASSES = new Map<unknown, Conversion>([
  [Decimal, toDecimal],
  [SqlDate, (value) => toClass(SqlDate)(toDay(value))],
  [SqlTime, toClass(SqlTime)],
  [SqlInterval, toClass(SqlInterval)],
  [Date, toDate],
])

/** A part of a schema that takes native values, or about which nothing is known. */
export const ANY: Shape = { fit: () => Fit.Exact, read: nativeOf, keepsPrimitives: true }
export const STRING = keepingPrimitives(scalar((value) => typeof value === 'string', toText))
const NUMBER = keepingPrimitives(scalar((value) => typeof value === 'number', toNumber))
const BOOLEAN = keepingPrimitives(scalar((value) => typeof value === 'boolean'))
const BIGINT = scalar((value) => typeof value === 'bigint', toBigInt)
const DATE = scalar(types.isDate, toDate)
/** A string with a calendar date. */
export const DAY = scalar((value) => typeof value === 'string' && value.length === 10, toDay)

export function instance(Class: abstract new (...args: never[]) => unknown): Shape {
  return scalar((value) => value instanceof Class, CLASSES.get(Class))
}

/** A check that does not name its class. */
export function checked(check: (value: unknown) => unknown): Shape {
  const accepts = (value: unknown) => {
    try {
      const result = check(value)
      if (types.isPromise(result)) result.catch(() => undefined)
      return Boolean(result)
    } catch {
      // The check is asynchronous, or the validation will report its exception.
      return true
    }
  }
  return scalar(accepts, (value) =>
    Array.from(CLASSES.values(), (convert) => convert(value)).find((made) => made !== undefined && accepts(made)),
  )
}

export function literal(values: readonly unknown[]): Shape {
  const convert = (value: unknown) => values.find((one) => typeof one === 'bigint' && one === toBigInt(value))
  const keepsPrimitives = !values.some((one) => typeof one === 'bigint')
  return { ...scalar((value) => values.includes(value), convert), isLiteral: true, keepsPrimitives }
}

/** The shapes without parts, by the names that zod and valibot give them. */
export const SIMPLE: ReadonlyMap<string, Shape> = new Map([
  ...['any', 'unknown', 'never', 'nan'].map((name) => [name, ANY] as const),
  ['number', NUMBER],
  ['boolean', BOOLEAN],
  ['bigint', BIGINT],
  ['date', DATE],
  ['null', literal([null])],
  ['undefined', literal([undefined])],
  ['void', literal([undefined])],
])

/** Also takes `empty`, which is `undefined` or `null`. */
export function orEmpty(shape: Shape, empty: undefined | null): Shape {
  return {
    fit: (stored) => (stored === empty ? Fit.Exact : shape.fit(stored)),
    read: (stored) => (stored === empty ? stored : shape.read(stored)),
    keepsPrimitives: shape.keepsPrimitives,
    hasDefault: shape.hasDefault,
  }
}

/** Reads with the first of the members that fit best. */
export function union(members: readonly Shape[]): Shape {
  const best = (stored: unknown): [Shape, Fit] => {
    let found: [Shape, Fit] = [ANY, Fit.None]
    for (const member of members) {
      const fit = member.fit(stored)
      if (fit === Fit.Exact) return [member, fit]
      if (fit > found[1]) found = [member, fit]
    }
    return found
  }
  return {
    fit: (stored) => best(stored)[1],
    read: (stored) => best(stored)[0].read(stored),
    keepsPrimitives: members.every((member) => member.keepsPrimitives),
  }
}

export function intersection(parts: readonly Shape[]): Shape {
  // Each field must get the stored value, not the one that another part has made of it.
  if (parts.every((part) => part.fields)) {
    const fields = new Map<string, Shape>()
    for (const [name, shape] of parts.flatMap((part) => [...part.fields!])) {
      const other = fields.get(name)
      fields.set(name, other === undefined || other === shape ? shape : intersection([other, shape]))
    }
    const whole = object(fields)
    return parts.some((part) => part.convertsAbsence) ? convertingAbsence(whole, fields) : whole
  }
  return {
    fit: (stored) => worst(parts, (part) => part.fit(stored)),
    read: (stored) => parts.reduce((value, part) => part.read(value), stored),
  }
}

function worst<T>(parts: readonly T[], fitOf: (part: T, index: number) => Fit, start = Fit.Exact): Fit {
  let fit = start
  for (let index = 0; index < parts.length && fit !== Fit.None; index += 1) {
    fit = Math.min(fit, fitOf(parts[index]!, index))
  }
  return fit
}

/** An array. `first` has the shapes of a tuple's items. */
export function list(rest: Shape, first: readonly Shape[] = []): Shape {
  // An undefined item is stored as null.
  const isUndefined = (item: unknown, shape: Shape) =>
    item === null && shape.fit(null) === Fit.None && shape.fit(undefined) !== Fit.None
  const fitOf = (item: unknown, index: number) => {
    const shape = first[index] ?? rest
    return isUndefined(item, shape) ? Fit.Converted : shape.fit(item)
  }
  const readItem = (item: unknown, index: number) => {
    const shape = first[index] ?? rest
    return isUndefined(item, shape) ? undefined : shape.read(item)
  }
  return {
    fit: (stored) => (Array.isArray(stored) ? worst(stored, fitOf) : Fit.None),
    read: (stored) => (Array.isArray(stored) ? mapItems(stored, readItem) : nativeOf(stored)),
    keepsPrimitives: true,
  }
}

export function set(item: Shape): Shape {
  const items = list(item)
  return {
    fit: (stored) => Math.min(Fit.Converted, items.fit(stored)),
    read: (stored) => (Array.isArray(stored) ? new Set(items.read(stored) as unknown[]) : nativeOf(stored)),
    keepsPrimitives: true,
  }
}

/** An object. `rest` is the shape of the fields that are not declared, if the schema has one. */
export function object(fields: ReadonlyMap<string, Shape>, rest?: Shape): Shape {
  // The discriminator comes first, so that the wrong member of a union fails at once.
  const declared = [...fields].sort(([, one], [, other]) => Number(!one.isLiteral) - Number(!other.isLiteral))
  const keepsPrimitives = [...fields.values(), rest ?? ANY].every((shape) => shape.keepsPrimitives)
  const readField = (field: unknown, name: string) =>
    keepsPrimitives && typeof field !== 'object' ? field : (fields.get(name) ?? rest ?? ANY).read(field)
  const isLabel = (stored: object) => labelNameOf(stored) !== undefined && !isPlain(nativeOf(stored))
  // An object in the form of a label stays an object where the schema declares its field.
  const isObject = (stored: unknown): stored is Record<string, unknown> =>
    isPlain(stored) && (rest !== undefined || !isLabel(stored) || fields.has(labelNameOf(stored)!))
  return {
    fit(stored) {
      if (!isObject(stored)) return Fit.None
      const fitOf = ([name, shape]: [string, Shape]) =>
        shape.fit(Object.hasOwn(stored, name) ? stored[name] : undefined)
      const fit = worst(declared, fitOf, isLabel(stored) ? Fit.Converted : Fit.Exact)
      if (rest === undefined) return fit
      return worst(Object.keys(stored), (name) => (fields.has(name) ? Fit.Exact : rest.fit(stored[name])), fit)
    },
    read: (stored) => (isObject(stored) ? mapFields(stored, readField) : nativeOf(stored)),
    fields: rest === undefined ? fields : undefined,
    keepsPrimitives: true,
  }
}

/** Lets an object take null for an optional field without a default, and a missing field for a nullable one. */
export function convertingAbsence(shape: Shape, fields: ReadonlyMap<string, Shape>): Shape {
  const refusedForm = ([name, field]: [string, Shape]): [string, null | undefined][] => {
    const takesNull = field.fit(null) !== Fit.None
    return field.hasDefault || takesNull === (field.fit(undefined) !== Fit.None)
      ? []
      : [[name, takesNull ? undefined : null]]
  }
  // The fields of a recursive schema are complete only at the first read.
  let refused: [string, null | undefined][] | undefined
  const converted = (stored: unknown) => {
    refused ??= [...fields].flatMap(refusedForm)
    if (refused.length === 0 || !isPlain(stored) || labelNameOf(stored) !== undefined) return stored
    let copy: Record<string, unknown> | undefined
    for (const [name, absent] of refused) {
      if (stored[name] !== absent) continue
      copy ??= { ...stored }
      if (absent === null) delete copy[name]
      else copy[name] = null
    }
    return copy ?? stored
  }
  return {
    ...shape,
    fit(stored) {
      const input = converted(stored)
      return Math.min(shape.fit(input), input === stored ? Fit.Exact : Fit.OtherAbsence)
    },
    read: (stored) => shape.read(converted(stored)),
    convertsAbsence: true,
  }
}

export const record = (value: Shape): Shape => object(new Map(), value)

/** A `Map`, which is stored as an object with the texts of its keys. */
export function map(key: Shape, value: Shape): Shape {
  const fields = record(value)
  const readKey = (name: string) => {
    if (key.fit(name) !== Fit.None) return key.read(name)
    if (name === 'true' || name === 'false') return name === 'true'
    return String(Number(name)) === name ? Number(name) : name
  }
  return {
    fit: (stored) => Math.min(Fit.Converted, fields.fit(stored)),
    read: (stored) =>
      isPlain(stored)
        ? new Map(Object.entries(stored).map(([name, field]) => [readKey(name), value.read(field)]))
        : nativeOf(stored),
    keepsPrimitives: true,
  }
}

/** A shape that is made on its first use, for a recursive schema. */
export function deferred(make: () => Shape): Shape {
  let shape: Shape | undefined
  return {
    fit: (stored) => (shape ??= make()).fit(stored),
    read: (stored) => (shape ??= make()).read(stored),
  }
}
