/** Encodes and decodes with a Standard Schema. An append reads its own record back to check it. */
import { types } from 'node:util'

import { Analysis, type Describer } from './analysis.js'
import { changesType, conversionsIn, differsBeyond, repeatedOf } from './conversions.js'
import { withDefaults, withoutDropped } from './declared-fields.js'
import { differenceOf, snapshotOf, type Difference } from './equality.js'
import { withCause } from './errors.js'
import { encodeFields, hrecordJson, type Encoded } from './fields.js'
import { HiddenTypes } from './hidden-types.js'
import { labelNameOf, nativeContentOf, unstorable, withLabels } from './labels.js'
import { pathOf, textOfIssues, type Issue, type Path, type StandardSchema, type Validation } from './standard-schema.js'
import { copyStoredForms, rememberedDates } from './stored-forms.js'
import { describeValibot } from './valibot.js'
import { AsyncValue, promiseOf, type MaybeAsync } from './validations.js'
import { describe, isPlain, messageOf, refuse } from './values.js'
import { zodEncoder, zodValidation, type Validate } from './zod-runs.js'
import { describeZod3, describeZod4, type Zod4 } from './zod.js'

type Result = Validation<unknown>
type Schema = StandardSchema<unknown> & Partial<Zod4>

const OTHER_MEMBER =
  'the value would be read as a member of its union that lacks this field; give each member a literal field, and use z.discriminatedUnion or v.variant'
const CONVERTED_TWICE =
  'the schema would read it back as another value, which is 0 or which it converts again; convert in both directions, as z.codec does, or give the producer a schema of the input type'

/** How an append treats a value that is read back differently. */
export interface AppendRules {
  /** Refuse it if it loses or changes anything. */
  isStrict?: boolean
  /** Whether the value has got the defaults of the schema. */
  hasDefaults?: boolean
  /** Whether it has also lost the fields that the schema drops. */
  isTrimmed?: boolean
}

const codecs = {
  append: new WeakMap<object, SchemaCodec>(),
  read: new WeakMap<object, SchemaCodec>(),
}

export class SchemaCodec {
  readonly #analysis: Analysis
  readonly #hiddenTypes: HiddenTypes
  readonly #validator: { validate: Validate }
  /** Only zod 4 has one. A method `encode` of another library may mean anything. */
  readonly #encoder: Validate | undefined
  /** Whether the analysis knows the fields and defaults of this library. */
  readonly #isDescribed: boolean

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
      return this.#revised(value, result.value, rules) ?? encoded
    }
    return whenDone(this.#readBack(stored, encoded), decide)
  }

  #checked(value: unknown, input: unknown, rules: AppendRules): MaybeAsync<Encoded> {
    const stored = withLabels(input)
    const encoded = encodeFields(stored)
    const result = this.#readBack(stored, encoded)
    const given = isThenable(result) ? snapshotOf(value) : value
    return whenDone(result, (result) => this.#compared(given, result, encoded, rules))
  }

  #readBack(stored: unknown, { payload }: Encoded): Result | Promise<Result> {
    // Only plain JSON is encoded as bytes. The application's code gets a copy, which it may change.
    const isShared = typeof payload !== 'string' && this.#analysis.isPure
    return this.decode(
      isShared ? stored : JSON.parse(typeof payload === 'string' ? payload : hrecordJson(stored as object, true)),
    )
  }

  #compared(value: unknown, result: Result, encoded: Encoded, rules: AppendRules): MaybeAsync<Encoded> {
    if (result.issues) throw misfit(result.issues)
    const difference = differenceOf(value, result.value, this.#analysis.fieldNames)
    if (difference && rules.isStrict) throw unstorable(difference.path, reasonFor(difference))
    const accepted = difference ? this.#convertedOnce(value, result.value, encoded) : encoded
    const revised = () => this.#revised(value, result.value, rules, difference !== undefined) ?? encoded
    return accepted instanceof AsyncValue
      ? new AsyncValue(accepted.promise.then(() => promiseOf(revised())))
      : revised()
  }

  /** Returns another payload if the schema adds fields to the value, or drops some. */
  #revised(value: unknown, read: unknown, rules: AppendRules, mayDrop = true): MaybeAsync<Encoded> | undefined {
    const { hasDefaults, fieldNames } = this.#analysis
    if (!rules.hasDefaults && (hasDefaults || !this.#isDescribed)) {
      // A transform has computed the other fields.
      const isDefault = (step: unknown) => !this.#isDescribed || typeof step !== 'string' || fieldNames.has(step)
      const filled = withDefaults(value, read, (path) => isDefault(path.at(-1)))
      if (filled !== value) return this.encode(filled, { ...rules, hasDefaults: true })
    }
    if (!mayDrop || rules.isTrimmed) return undefined
    const dropped = new Map<string, Path>()
    withoutDropped(value, read, (name, path) => void dropped.set(name, [...path, name]))
    return dropped.size === 0 ? undefined : this.#trimmed(value, read, [...dropped], rules)
  }

  /** Omits each field that `read` lacks, unless the schema needs it, as the input of a transform is needed. */
  #trimmed(value: unknown, read: unknown, dropped: [string, Path][], rules: AppendRules): MaybeAsync<Encoded> {
    const [next, ...rest] = dropped
    if (next === undefined) return this.encode(value, { ...rules, hasDefaults: true, isTrimmed: true })
    const [name, path] = next
    const { fieldNames, hasUntaggedUnion } = this.#analysis
    const shorter = withoutDropped(value, read, (other) => other === name)
    const decide = (isNeeded: boolean) => {
      if (!isNeeded && hasUntaggedUnion && fieldNames.has(name)) throw unstorable(path, OTHER_MEMBER)
      return this.#trimmed(isNeeded ? value : shorter, read, rest, rules)
    }
    return whenDone(this.#repeat(shorter, true), (without) => {
      if (without.issues) return decide(true)
      if (!differsBeyond(read, without.value, read)) return decide(false)
      // A transform may add a time or a random id, which differs at each reading.
      return whenDone(this.#repeat(value, true), (again) =>
        decide(differsBeyond(read, without.value, again.issues ? read : again.value)),
      )
    })
  }

  /** Accepts a value that is read back differently, unless another round trip would change the same part again. */
  #convertedOnce(value: unknown, read: unknown, encoded: Encoded): MaybeAsync<Encoded> {
    const all = [...conversionsIn(value, read, this.#analysis.fieldNames)]
    const getter = all.find(({ isGetter }) => isGetter)
    if (getter) throw unstorable(getter.path, 'it is a getter of a class; pass an object with this field')
    const conversions = all.filter((each) => each.read !== undefined)
    if (conversions.length === 0) return encoded
    const decide = (again: Result) => {
      const repeated = repeatedOf(conversions, value, read, again)
      if (repeated) throw unstorable(repeated.path, CONVERTED_TWICE)
      return encoded
    }
    return whenDone(this.#repeat(read), decide)
  }

  /** Returns the result of a round trip. An exception counts as an issue of the whole value. */
  #repeat(value: unknown, mayBeInput = false): Result | Promise<Result> {
    const failed = (error: unknown): Result => ({ issues: [{ message: messageOf(error) }] })
    const readBack = (input: Result) => {
      if (input.issues && !mayBeInput) return input
      const stored = withLabels(input.issues ? value : input.value)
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

function whenDone(
  result: Result | Promise<Result>,
  next: (result: Result) => MaybeAsync<Encoded>,
): MaybeAsync<Encoded> {
  return isThenable(result) ? new AsyncValue(result.then((result) => promiseOf(next(result)))) : next(result)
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
  const change =
    describe(given) === describe(read) ? 'another value' : `${describe(read)} instead of ${describe(given)}`
  return `the schema would read it back as ${change}; declare its exact type, and convert only in both directions, as z.codec does`
}
