/** Encodes and decodes with a Standard Schema. An append reads its own record back to check it. */
import { types } from 'node:util'

import { Analysis, type Describer } from './analysis.js'
import { changesType, conversionsIn, repeatedOf } from './conversions.js'
import { withDefaults } from './defaults.js'
import { differenceOf, snapshotOf, type Difference } from './equality.js'
import { withCause } from './errors.js'
import { encodeFields, hrecordJson, type Encoded } from './fields.js'
import { HiddenTypes } from './hidden-types.js'
import { labelNameOf, nativeContentOf, unstorable, withLabels } from './labels.js'
import { Fit } from './shapes.js'
import {
  pathOf,
  textOfIssues,
  textOfPath,
  type Issue,
  type Path,
  type StandardSchema,
  type Validation,
} from './standard-schema.js'
import { copyStoredForms, rememberedDates } from './stored-forms.js'
import { describeValibot } from './valibot.js'
import { AsyncValue, promiseOf, type MaybeAsync } from './validations.js'
import { describe, isPlain, messageOf, refuse } from './values.js'
import { warn } from './warnings.js'
import { zodEncoder, zodValidation, type Validate } from './zod-runs.js'
import { describeZod3, describeZod4, type Zod4 } from './zod.js'

type Result = Validation<unknown>
type Schema = StandardSchema<unknown> & Partial<Zod4>

const CONVERTED_TWICE =
  'the schema would read it back as another value, which is 0 or which it converts again; convert in both directions, as z.codec does, or give the producer a schema of the input type'

/** How an append treats a value that is read back differently. */
export interface AppendRules {
  /** Refuse it if it loses or changes anything. */
  isStrict?: boolean
  /** Store the fields that the schema has added. */
  storesDefaults?: boolean
}

const codecs = {
  append: new WeakMap<object, SchemaCodec>(),
  read: new WeakMap<object, SchemaCodec>(),
  lenientRead: new WeakMap<object, SchemaCodec>(),
}

export class SchemaCodec {
  readonly #analysis: Analysis
  readonly #hiddenTypes: HiddenTypes
  readonly #validator: { validate: Validate }
  /** Only zod 4 has one. A method `encode` of another library may mean anything. */
  readonly #encoder: Validate | undefined
  /** Whether the analysis knows the fields and defaults of this library. */
  readonly #isDescribed: boolean
  #hasWarned = false
  #hasWarnedOfDefault = false

  private constructor(schema: Schema, purpose: keyof typeof codecs) {
    const describer = describerOf(schema)
    this.#analysis = new Analysis(schema, describer, purpose)
    this.#hiddenTypes = new HiddenTypes(schema, describer)
    const isZod = describer === describeZod4 || describer === describeZod3
    this.#isDescribed = isZod || describer === describeValibot
    const validate = isZod ? zodValidation(schema, this.#analysis) : undefined
    this.#validator = validate ? { validate } : schema['~standard']
    this.#encoder = describer === describeZod4 && this.#analysis.mayEncode ? zodEncoder(schema as Zod4) : undefined
  }

  /** Analyses each schema once for each purpose. */
  static of(schema: StandardSchema<unknown>, purpose: keyof typeof codecs): SchemaCodec {
    let codec = codecs[purpose].get(schema)
    if (codec === undefined) codecs[purpose].set(schema, (codec = new SchemaCodec(schema, purpose)))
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

  /** Whether a record fits the types only after a conversion between null and a missing field. */
  convertsAbsenceOf(stored: unknown): boolean {
    return this.#analysis.shape.fit(stored) === Fit.OtherAbsence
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

  /** Returns the payload of a value. Throws if `decode` would fail, convert it twice or, with `isStrict`, change it. */
  encode(value: unknown, rules: AppendRules): MaybeAsync<Encoded> {
    const encoder = this.#encoder
    if (encoder === undefined) return this.#checked(value, value, rules)
    const input = encoder(value)
    if (!types.isPromise(input)) return this.#checkedInput(value, input, rules)
    // The application may change the value while the encoder waits.
    input.catch(() => undefined)
    const given = snapshotOf(value)
    return new AsyncValue(
      Promise.resolve(encoder(given)).then((input) => promiseOf(this.#checkedInput(given, input, rules))),
    )
  }

  /** Returns the JSON of a value without checking it, and without waiting. */
  store(value: unknown): unknown {
    const input = this.#encoder?.(value) ?? { value }
    if (types.isPromise(input)) input.catch(() => undefined)
    return withLabels(types.isPromise(input) || input.issues ? value : input.value)
  }

  #checkedInput(value: unknown, input: Result, rules: AppendRules): MaybeAsync<Encoded> {
    if (!input.issues) return this.#checked(value, input.value, rules)
    if (rules.isStrict) throw misfit(input.issues)
    return this.#storedAsInput(value, input.issues, rules)
  }

  /** Accepts a value that the encoder has refused because it has the input type already. */
  #storedAsInput(value: unknown, issues: readonly Issue[], rules: AppendRules): MaybeAsync<Encoded> {
    const stored = withLabels(value)
    const encoded = encodeFields(stored)
    const decide = (result: Result) => {
      if (result.issues || !issues.every((issue) => changesType(value, result.value, pathOf(issue))))
        throw misfit(issues)
      return this.#withDefaults(value, result.value, rules) ?? encoded
    }
    const result = this.#readBack(stored, encoded)
    return isThenable(result) ? new AsyncValue(result.then((result) => promiseOf(decide(result)))) : decide(result)
  }

  #checked(value: unknown, input: unknown, rules: AppendRules): MaybeAsync<Encoded> {
    const stored = withLabels(input)
    const encoded = encodeFields(stored)
    const result = this.#readBack(stored, encoded)
    return isThenable(result)
      ? this.#comparedLater(snapshotOf(value), result, encoded, rules)
      : this.#compared(value, result, encoded, rules)
  }

  #readBack(stored: unknown, { payload }: Encoded): Result | Promise<Result> {
    // Only plain JSON is encoded as bytes. The application's code gets a copy, which it may change.
    const isShared = typeof payload !== 'string' && this.#analysis.isPure
    return this.decode(
      isShared ? stored : JSON.parse(typeof payload === 'string' ? payload : hrecordJson(stored as object)),
    )
  }

  #comparedLater(value: unknown, result: Promise<Result>, encoded: Encoded, rules: AppendRules): AsyncValue<Encoded> {
    return new AsyncValue(result.then((result) => promiseOf(this.#compared(value, result, encoded, rules))))
  }

  #compared(value: unknown, result: Result, encoded: Encoded, rules: AppendRules): MaybeAsync<Encoded> {
    if (result.issues) throw misfit(result.issues)
    const difference = differenceOf(value, result.value, this.#analysis.fieldNames)
    if (difference && rules.isStrict) throw unstorable(difference.path, reasonFor(difference))
    const accepted = difference ? this.#convertedOnce(value, result.value, encoded) : encoded
    if (!(accepted instanceof AsyncValue)) return this.#withDefaults(value, result.value, rules) ?? accepted
    return new AsyncValue(
      accepted.promise.then(() => promiseOf(this.#withDefaults(value, result.value, rules) ?? encoded)),
    )
  }

  /** Returns the payload with the defaults that `read` has, if the rules ask for them. Otherwise warns about the first. */
  #withDefaults(value: unknown, read: unknown, rules: AppendRules): MaybeAsync<Encoded> | undefined {
    const { hasDefaults, fieldNames } = this.#analysis
    if ((this.#isDescribed && !hasDefaults) || (this.#hasWarnedOfDefault && !rules.storesDefaults)) return undefined
    const filled = withDefaults(value, read, (path: Path) => {
      const step = path.at(-1)
      // A transform has computed the field.
      if (this.#isDescribed && typeof step === 'string' && !fieldNames.has(step)) return false
      if (!rules.storesDefaults) this.#warnOfDefault(path)
      return rules.storesDefaults === true
    })
    return filled === value ? undefined : this.encode(filled, { ...rules, storesDefaults: false })
  }

  #warnOfDefault(path: Path): void {
    if (this.#hasWarnedOfDefault) return
    this.#hasWarnedOfDefault = true
    warn(
      `the default of field "${textOfPath(path)}" is not stored, so each reader computes its own and SQL sees none; ` +
        'append with the codec storeDefaults(schema), or append the result of parse',
    )
  }

  /** Accepts a value that is read back differently, unless another round trip would change the same part again. */
  #convertedOnce(value: unknown, read: unknown, encoded: Encoded): MaybeAsync<Encoded> {
    const all = [...conversionsIn(value, read, this.#analysis.fieldNames)]
    const getter = all.find(({ isGetter }) => isGetter)
    if (getter) throw unstorable(getter.path, 'it is a getter of a class; pass an object with this field')
    const dropped = all.find((each) => each.read === undefined)
    if (dropped && !this.#hasWarned) {
      this.#hasWarned = true
      warn(
        `the schema does not read back field "${textOfPath(dropped.path)}", which may still be stored; ` +
          'remove it before the append, or refuse such values with strictCodec(schema)',
      )
    }
    const conversions = all.filter((each) => each.read !== undefined)
    if (conversions.length === 0) return encoded
    const decide = (again: Result) => {
      const repeated = repeatedOf(conversions, value, read, again)
      if (repeated) throw unstorable(repeated.path, CONVERTED_TWICE)
      return encoded
    }
    const again = this.#repeat(read)
    return isThenable(again) ? new AsyncValue(again.then(decide)) : decide(again)
  }

  /** Returns the result of a round trip. An exception counts as an issue of the whole value. */
  #repeat(value: unknown): Result | Promise<Result> {
    const failed = (error: unknown): Result => ({ issues: [{ message: messageOf(error) }] })
    const readBack = (input: Result) => {
      if (input.issues) return input
      const stored = withLabels(input.value)
      return this.#readBack(stored, encodeFields(stored))
    }
    try {
      const input = this.#encoder?.(value) ?? { value }
      const result = isThenable(input) ? input.then(readBack) : readBack(input)
      return isThenable(result) ? result.catch(failed) : result
    } catch (error) {
      return failed(error)
    }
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
