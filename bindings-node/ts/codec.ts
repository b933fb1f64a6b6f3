/** Codecs, which convert between an application's values and payloads. */
import { snapshotOf } from './equality.js'
import { CodecError, InvalidArgumentError, withCause } from './errors.js'
import { encodeFields, type Encoded } from './fields.js'
import { nativeContentOf, withLabels } from './labels.js'
import { withLongNumbers } from './long-numbers.js'
import type { RecordId } from './record-id.js'
import { SchemaCodec, isThenable } from './schema-codec.js'
import { textOfIssues, type StandardSchema, type Validation } from './standard-schema.js'
import { AsyncValue, Validations, type MaybeAsync } from './validations.js'
import { describe, isBytes, messageOf, refuse } from './values.js'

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

/** The option that gives a producer, an append, a consumer, a reader or a query the type `T`. */
export interface CodecOption<T> {
  /**
   * Encodes appended values, and decodes `record.value` and rows. With a Standard Schema, an append fails if the
   * schema would refuse the record or convert the value twice; see also {@link strictCodec}. In structured records, a
   * `Date`, a `Decimal`, a `bigint` and bytes are stored with their SQL types.
   */
  codec?: StandardSchema<T> | ProtobufType<T> | Codec<T> | undefined
}

/** The parts of a record that a decoder reads. */
export interface Stored {
  /** A row has no id. */
  id?: RecordId
  type: 'raw' | 'hrecord'
  payload?: Buffer
  json(): unknown
}

/** Returns a payload for the outbox, or throws `InvalidArgumentError`. */
export type Encoder = (value: unknown) => MaybeAsync<Encoded>

export interface Decoder {
  /** Returns the value or an `AsyncValue`, or throws `CodecError`. */
  (record: Stored): unknown
  /** Set if the result can be an `AsyncValue`. */
  validations?: Validations
}

export interface Conversions {
  encode: Encoder
  decode: Decoder
  /** Returns the bytes or the JSON of a value, without a schema's checks. */
  store(value: unknown): unknown
}

/** The schema behind each result of `strictCodec`. */
const strictSchemas = new WeakMap<object, StandardSchema<unknown>>()

/**
 * Returns a codec that refuses every value that the schema would not read back equal. The schema alone also accepts
 * what it normalises or drops, such as a string before `trim` or an undeclared field.
 */
export function strictCodec<T>(schema: StandardSchema<T>): StandardSchema<T> {
  if (!isSchema(schema)) throw refuse(`strictCodec takes a Standard Schema, not this ${describe(schema)}`)
  const codec = { '~standard': schema['~standard'] }
  strictSchemas.set(codec, strictSchemas.get(schema) ?? schema)
  return codec
}

function isSchema(codec: Partial<StandardSchema<unknown>> | undefined): boolean {
  return typeof codec?.['~standard']?.validate === 'function'
}

/** Validates the option `codec`. Returns `undefined` if it is not set. */
export function conversionsOf(codec: unknown): Conversions | undefined {
  if (codec === undefined || codec === null) return undefined
  const given = Object(codec) as Partial<StandardSchema<unknown> & Codec<unknown>>
  // First, because zod's schemas also have `encode` and `decode`.
  if (isSchema(given)) return withSchema(given as StandardSchema<unknown>)
  if (typeof given.encode !== 'function' || typeof given.decode !== 'function') {
    throw refuse(
      `a codec is a Standard Schema, or has the methods encode and decode; this ${describe(codec)} is neither`,
    )
  }
  const own = given as Codec<unknown>
  const store = refusing((value) => encodeWith(own, value))
  const encode = (value: unknown) => {
    const stored = store(value)
    return isBytes(stored) ? { payload: stored, hrecord: false } : encodeFields(stored)
  }
  return { encode, decode: decoder(own), store }
}

function withSchema(schema: StandardSchema<unknown>): Conversions {
  const original = strictSchemas.get(schema) ?? schema
  const rules = { isStrict: original !== schema }
  const codec = SchemaCodec.of(original, 'append')
  const encode = refusing((value) => codec.encode(value, rules), throwSchemaException)
  const decode = validator(original)
  const store = refusing((value) => codec.store(value))
  if (!codec.mayWait) return { encode, decode, store }
  const validations = new Validations()
  const encodeInTurn = (value: unknown) => {
    const given = validations.isFull ? snapshotOf(value) : value
    return validations.run(() => {
      const encoded = encode(given)
      return encoded instanceof AsyncValue ? new AsyncValue(encoded.promise.catch(throwSchemaException)) : encoded
    })
  }
  return { encode: encodeInTurn, decode: Object.assign(decode, { validations }), store }
}

function refusing<T>(encode: (value: unknown) => T, fail = throwRefusal): (value: unknown) => T {
  return (value) => {
    try {
      return encode(value)
    } catch (error) {
      return fail(error)
    }
  }
}

function throwRefusal(error: unknown): never {
  if (error instanceof InvalidArgumentError) throw error
  throw withCause(refuse(`the codec cannot encode the value: ${messageOf(error)}`), error)
}

const schemaExceptions = new WeakSet<object>()

/** Whether an append has failed because the schema's code threw, which says nothing about the value. */
export function isSchemaException(error: object): boolean {
  return schemaExceptions.has(error)
}

function throwSchemaException(error: unknown): never {
  if (error instanceof InvalidArgumentError) throw error
  const refusal = withCause(refuse(`the codec cannot encode the value: ${messageOf(error)}`), error)
  schemaExceptions.add(refusal)
  throw refusal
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
        record.type === 'raw' ? record.payload! : (nativeContentOf(record.json()) as Record<string, unknown>),
      )
    } catch (error) {
      throw invalid(record, messageOf(error), error)
    }
  }
}

function validator(schema: StandardSchema<unknown>): Decoder {
  const codec = SchemaCodec.of(schema, 'read')
  const valueOf = (record: Stored, result: Validation<unknown>): unknown => {
    if (!result.issues) return result.value
    throw invalid(record, textOfIssues(result.issues), result.issues)
  }
  const valueLater = (record: Stored, result: Promise<Validation<unknown>>) =>
    result.then(
      (result) => valueOf(record, result),
      (error: unknown) => Promise.reject(unchecked(record, error)),
    )
  return (record) => {
    let result: Validation<unknown> | Promise<Validation<unknown>>
    try {
      const json = record.json()
      result = codec.decode(record.type === 'raw' ? withLongNumbers(json, record.payload!.toString()) : json)
    } catch (error) {
      throw invalid(record, messageOf(error), error)
    }
    return isThenable(result) ? new AsyncValue(valueLater(record, result)) : valueOf(record, result)
  }
}

/** The exception of a decoder, in the place of a value. */
export class Undecoded {
  constructor(readonly error: unknown) {}
}

/** Decodes records or rows, and passes each value or `Undecoded` to `keep`. Returns a promise if it has to wait. */
export function decodeAll(
  decode: Decoder,
  records: readonly Stored[],
  keep: (index: number, value: unknown, hasWaited: boolean) => void,
): Promise<unknown> | undefined {
  const waiting: Promise<void>[] = []
  records.forEach((record, index) => {
    const fail = (error: unknown) => keep(index, new Undecoded(error), false)
    try {
      const value = decode.validations ? decode.validations.run(() => decode(record)) : decode(record)
      if (value instanceof AsyncValue) waiting.push(value.promise.then((value) => keep(index, value, true), fail))
      else keep(index, value, false)
    } catch (error) {
      fail(error)
    }
  })
  return waiting.length > 0 ? Promise.all(waiting) : undefined
}

const invalidRecords = new WeakSet<object>()

/** Whether an exception says that a codec has refused a record. */
export function isInvalidRecord(error: unknown): boolean {
  return invalidRecords.has(error as object)
}

const subjectOf = ({ id }: Stored) => (id === undefined ? 'a row of the query' : `record ${id}`)

/** An asynchronous schema has thrown. The record may be valid, so a handler's call is retried. */
function unchecked(record: Stored, cause: unknown): CodecError {
  const message = `${subjectOf(record)} could not be validated: ${messageOf(cause)}`
  return withCause(new CodecError(message, { kind: 'codec' }), cause)
}

function invalid(record: Stored, reason: string, cause: unknown): CodecError {
  const error = withCause(new CodecError(`${subjectOf(record)} is invalid: ${reason}`, { kind: 'codec' }), cause)
  // A handler that fails on the row of its own query may be retried.
  if (record.id !== undefined) invalidRecords.add(error)
  return error
}
