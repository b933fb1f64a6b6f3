/** Codecs, which convert between an application's values and payloads. */
import { types } from 'node:util'

import { CodecError, InvalidArgumentError, withCause } from './errors.js'
import { replaceLabels, withLabels } from './labels.js'
import type { RecordId } from './record-id.js'
import { describe, isBytes, messageOf, refuse } from './values.js'

/** The number of a validator's issues that an error message names. */
const MAX_ISSUES = 5

/** Converts values of type `T` to payloads and back. */
export interface Codec<T> {
  /** Returns bytes for a raw record, or an object for a structured record. */
  encode(value: T): Uint8Array | object
  /** Returns the value for the bytes of a raw record or the object of a structured record. Throws if it is invalid. */
  decode(payload: Buffer | Record<string, unknown>): T
}

/** A message type of protobufjs or ts-proto. Its messages are stored as raw records. */
export interface ProtobufType<T> {
  /** Returns a writer with the encoded message. */
  encode(message: T): { finish(): Uint8Array }
  /** Decodes a message. */
  decode(bytes: Uint8Array): T
}

/** A validator that implements [Standard Schema](https://standardschema.dev), such as one of zod, valibot or ArkType. */
export interface StandardSchema<T> {
  /** The standard's properties. */
  readonly '~standard': {
    readonly validate: (value: unknown) => Validation<T> | Promise<Validation<T>>
  }
}

type Validation<T> = { readonly value: T; readonly issues?: undefined } | { readonly issues: readonly Issue[] }

interface Issue {
  readonly message: string
  readonly path?: readonly (PropertyKey | { readonly key: PropertyKey })[] | undefined
}

/** The option that gives a producer, a consumer or a reader the record type `T`. */
export interface CodecOption<T> {
  /**
   * Encodes appended values and decodes `record.value`. A Standard Schema validates when it decodes. In structured
   * records, a `Date`, a `Decimal`, a `bigint` and bytes are stored with their SQL types.
   */
  codec?: StandardSchema<T> | ProtobufType<T> | Codec<T> | undefined
}

/** The parts of a record that a decoder reads. */
interface Encoded {
  id: RecordId
  type: 'raw' | 'hrecord'
  payload: Buffer
  json(): unknown
}

/** Returns a payload for the outbox, or throws `InvalidArgumentError`. */
export type Encoder = (value: unknown) => unknown
/** Returns the value or an `AsyncValue`, or throws `CodecError`. */
export type Decoder = (record: Encoded) => unknown

/** The pending result of an asynchronous validator. */
export class AsyncValue {
  constructor(readonly promise: Promise<unknown>) {}

  /** Discards the result, and returns the error for a caller that cannot wait. */
  refuse(id: RecordId): InvalidArgumentError {
    this.promise.catch(() => undefined)
    return refuse(`record ${id} cannot be decoded here: only runRecords can wait for an asynchronous schema`)
  }
}

/** Validates the option `codec`. Returns `undefined` if it is not set. */
export function conversionsOf(codec: unknown): { encode: Encoder; decode: Decoder } | undefined {
  if (codec === undefined || codec === null) return undefined
  const given = Object(codec) as Partial<StandardSchema<unknown> & Codec<unknown>>
  // First, because zod's schemas also have `encode` and `decode`.
  const standard = given['~standard']
  if (typeof standard?.validate === 'function') return { encode: encoder(withLabels), decode: validator(standard) }
  if (typeof given.encode !== 'function' || typeof given.decode !== 'function') {
    throw refuse(
      `a codec is a Standard Schema, or has the methods encode and decode; this ${describe(codec)} is neither`,
    )
  }
  const own = given as Codec<unknown>
  return { encode: encoder((value) => encodeWith(own, value)), decode: decoder(own) }
}

function encoder(encode: Encoder): Encoder {
  return (value) => {
    try {
      return encode(value)
    } catch (error) {
      if (error instanceof InvalidArgumentError) throw error
      throw withCause(refuse(`the codec cannot encode the value: ${messageOf(error)}`), error)
    }
  }
}

function encodeWith(codec: Codec<unknown> & { verify?(message: unknown): unknown }, value: unknown): unknown {
  const encoded: unknown = codec.encode(value)
  if (isBytes(encoded)) return encoded
  const writer = encoded as { finish?(): Uint8Array } | null | undefined
  if (typeof writer?.finish !== 'function') return withLabels(encoded)
  // protobufjs writes a field of the wrong type as its default value.
  const problem = codec.verify?.(value)
  if (problem) throw new TypeError(String(problem))
  return writer.finish()
}

function decoder(codec: Codec<unknown>): Decoder {
  return (record) => {
    try {
      return codec.decode(
        record.type === 'raw' ? record.payload : (replaceLabels(record.json()) as Record<string, unknown>),
      )
    } catch (error) {
      throw invalid(record.id, messageOf(error), error)
    }
  }
}

function validator(standard: StandardSchema<unknown>['~standard']): Decoder {
  return (record) => {
    const fail = (error: unknown): never => {
      throw invalid(record.id, messageOf(error), error)
    }
    let result: Validation<unknown> | Promise<Validation<unknown>>
    try {
      result = standard.validate(replaceLabels(record.json()))
    } catch (error) {
      return fail(error)
    }
    if (types.isPromise(result)) return new AsyncValue(result.then((result) => valueOf(record.id, result), fail))
    return valueOf(record.id, result)
  }
}

function valueOf(id: RecordId, result: Validation<unknown>): unknown {
  if (!result.issues) return result.value
  const named = result.issues.slice(0, MAX_ISSUES).map(({ message, path = [] }) => {
    const field = path.map((step) => String(typeof step === 'object' ? step.key : step)).join('.')
    return field === '' ? message : `field "${field}": ${message}`
  })
  if (result.issues.length > MAX_ISSUES) named.push(`${result.issues.length - MAX_ISSUES} more issues`)
  throw invalid(id, named.join('; '), result.issues)
}

const invalidRecords = new WeakSet<object>()

/** Whether an exception says that a codec has refused a record. */
export function isInvalidRecord(error: unknown): boolean {
  return invalidRecords.has(error as object)
}

function invalid(id: RecordId, reason: string, cause: unknown): CodecError {
  const error = withCause(new CodecError(`record ${id} is invalid: ${reason}`, { kind: 'codec' }), cause)
  invalidRecords.add(error)
  return error
}
