/** Encodes and decodes with a Standard Schema. An append reads its own record back, and fails unless that is equal. */
import { types } from 'node:util'

import { Analysis, type Describer } from './analysis.js'
import { differenceOf, snapshotOf, type Difference } from './equality.js'
import { withCause } from './errors.js'
import { encodeFields, hrecordJson, type Encoded } from './fields.js'
import { HiddenTypes } from './hidden-types.js'
import { labelNameOf, nativeContentOf, unstorable, withLabels } from './labels.js'
import { textOfIssues, type Issue, type StandardSchema, type Validation } from './standard-schema.js'
import { copyStoredForms, rememberedDates } from './stored-forms.js'
import { describeValibot } from './valibot.js'
import { AsyncValue, promiseOf, type MaybeAsync } from './validations.js'
import { describe, isPlain, refuse } from './values.js'
import { zodEncoder, zodValidation, type Validate } from './zod-runs.js'
import { describeZod3, describeZod4, type Zod4 } from './zod.js'

type Result = Validation<unknown>
type Schema = StandardSchema<unknown> & Partial<Zod4>

const codecs = new WeakMap<object, SchemaCodec>()

export class SchemaCodec {
  readonly #analysis: Analysis
  readonly #hiddenTypes: HiddenTypes
  readonly #validator: { validate: Validate }
  /** Only zod 4 has one. A method `encode` of another library may mean anything. */
  readonly #encoder: Validate | undefined

  private constructor(schema: Schema) {
    const describer = describerOf(schema)
    this.#analysis = new Analysis(schema, describer)
    this.#hiddenTypes = new HiddenTypes(schema, describer)
    const isZod = describer === describeZod4 || describer === describeZod3
    const validate = isZod ? zodValidation(schema, this.#analysis) : undefined
    this.#validator = validate ? { validate } : schema['~standard']
    this.#encoder = describer === describeZod4 && this.#analysis.mayEncode ? zodEncoder(schema as Zod4) : undefined
  }

  /** Analyses each schema only once. */
  static of(schema: StandardSchema<unknown>): SchemaCodec {
    let codec = codecs.get(schema)
    if (codec === undefined) codecs.set(schema, (codec = new SchemaCodec(schema)))
    return codec
  }

  /** Whether a validation may be asynchronous. */
  get mayWait(): boolean {
    return !this.#analysis.isPure
  }

  /** Validates the JSON of a record or row. */
  decode(stored: unknown): Result | Promise<Result> {
    const dates = rememberedDates()
    const input = this.#read(stored)
    return this.#analysis.hasHiddenTypes ? this.#validateTwice(stored, input, dates) : this.#validate(input, dates)
  }

  #read(stored: unknown): unknown {
    const isLikeLabel = isPlain(stored) && labelNameOf(stored) !== undefined
    return isLikeLabel ? nativeContentOf(stored) : this.#analysis.shape.read(stored)
  }

  #validateTwice(stored: unknown, input: unknown, dates: number): Result | Promise<Result> {
    // The application's code may change its input.
    const copy = snapshotOf(stored)
    const retry = (result: Result) => {
      if (!result.issues) return result
      const again = this.#read(copy)
      return this.#hiddenTypes.convert(copy, again, result.issues, (converted) =>
        converted === again ? result : this.#validate(converted, dates),
      )
    }
    const result = this.#validate(input, dates)
    return isThenable(result) ? result.then(retry) : retry(result)
  }

  /** @param dates the number of remembered dates before the input was read. */
  #validate(input: unknown, dates: number): Result | Promise<Result> {
    const result = this.#validator.validate(input)
    if (dates === rememberedDates()) return result
    // Some schemas copy each `Date`.
    const restore = (result: Result) => (result.issues || copyStoredForms(input, result.value), result)
    return types.isPromise(result) ? result.then(restore) : restore(result)
  }

  /** Returns the payload of a value. Throws unless `decode` returns an equal value for it. */
  encode(value: unknown): MaybeAsync<Encoded> {
    const encoder = this.#encoder
    if (encoder === undefined) return this.#checked(value, value)
    const input = encoder(value)
    if (!types.isPromise(input)) return this.#checkedInput(value, input)
    // The application may change the value while the encoder waits.
    input.catch(() => undefined)
    const given = snapshotOf(value)
    return new AsyncValue(Promise.resolve(encoder(given)).then((input) => promiseOf(this.#checkedInput(given, input))))
  }

  /** Returns the JSON of a value without checking it, and without waiting. */
  store(value: unknown): unknown {
    const input = this.#encoder?.(value) ?? { value }
    if (types.isPromise(input)) input.catch(() => undefined)
    return withLabels(types.isPromise(input) || input.issues ? value : input.value)
  }

  #checkedInput(value: unknown, input: Result): MaybeAsync<Encoded> {
    if (input.issues) throw misfit(input.issues)
    return this.#checked(value, input.value)
  }

  #checked(value: unknown, input: unknown): MaybeAsync<Encoded> {
    const stored = withLabels(input)
    const encoded = encodeFields(stored)
    const { payload } = encoded
    // Only plain JSON is encoded as bytes. The application's code gets a copy, which it may change.
    const isShared = typeof payload !== 'string' && this.#analysis.isPure
    const result = this.decode(
      isShared ? stored : JSON.parse(typeof payload === 'string' ? payload : hrecordJson(stored as object)),
    )
    return isThenable(result)
      ? this.#comparedLater(snapshotOf(value), result, encoded)
      : this.#compared(value, result, encoded)
  }

  #comparedLater(value: unknown, result: Promise<Result>, encoded: Encoded): AsyncValue<Encoded> {
    return new AsyncValue(result.then((result) => this.#compared(value, result, encoded)))
  }

  #compared(value: unknown, result: Result, encoded: Encoded): Encoded {
    if (result.issues) throw misfit(result.issues)
    const difference = differenceOf(value, result.value, this.#analysis.fieldNames)
    if (difference) throw unstorable(difference.path, reasonFor(difference))
    return encoded
  }
}

/** Faster than `types.isPromise`, and also true for the promises of another context. */
export function isThenable<T>(result: T | Promise<T>): result is Promise<T> {
  return typeof (result as Promise<T>).then === 'function'
}

function describerOf(schema: Schema): Describer {
  const { vendor } = schema['~standard'] as { vendor?: string }
  if (vendor === 'zod') return schema._zod ? describeZod4 : describeZod3
  return vendor === 'valibot' ? describeValibot : () => undefined
}

function misfit(issues: readonly Issue[]): Error {
  return withCause(refuse(`the schema would not read the value back: ${textOfIssues(issues)}`), issues)
}

/** The values stay out of the message, because they may be secrets. */
function reasonFor({ given, read }: Difference): string {
  if (read === undefined) return 'the schema would not read it back; remove the field, or add it to the schema'
  if (isPlain(given) && labelNameOf(given) !== undefined) {
    return 'it has the form of a type label, and would be read back as that type; pass the value itself, or declare the object in the schema'
  }
  const change =
    describe(given) === describe(read) ? 'another value' : `${describe(read)} instead of ${describe(given)}`
  return `the schema would read it back as ${change}; declare its exact type, and convert only in both directions, as z.codec does`
}
