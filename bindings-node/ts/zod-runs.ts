/** Runs zod's validation and encoders. */
import type { Analysis } from './analysis.js'
import type { Issue, StandardSchema, Validation } from './standard-schema.js'
import type { Definition4, Payload, Run, Zod4 } from './zod.js'

export type Validate = StandardSchema<unknown>['~standard']['validate']

/** A schema with more parts is assumed to have a codec. Its getters can create parts without end. */
const MAX_PARTS = 1000
const SINGLE_PARTS = [
  'innerType',
  'element',
  'keyType',
  'valueType',
  'left',
  'right',
  'in',
  'out',
  'catchall',
  'rest',
] as const
const WITH_DEFAULT = ['default', 'prefault', 'catch']

interface Zod3 {
  safeParseAsync(value: unknown): Promise<{ data?: unknown; error?: { issues: readonly Issue[] } }>
}

/**
 * Returns a replacement for zod's standard validation, if it needs one. That begins with a synchronous attempt, which
 * drops the promises of asynchronous functions. A rejection of one would end the process.
 */
export function zodValidation(schema: Partial<Zod4 & Zod3>, analysis: Analysis): Validate | undefined {
  if (schema._zod) return analysis.mayReject ? validation(schema as Zod4, schema as Zod4, 'forward') : undefined
  // The analysis of zod 3 observes the promises of the parts that it knows.
  if (!analysis.hasDeferredParts) return undefined
  return (value) =>
    schema.safeParseAsync!(value).then(({ data, error }) => (error ? { issues: error.issues } : { value: data }))
}

/**
 * Returns the conversion from a schema's output type to its input type. Unlike `z.encode`, it takes a missing field
 * with a default, and assumes that a transform leaves the value as it is. Reading the record back checks that.
 */
export function zodEncoder(schema: Zod4): Validate {
  return validation(schema, encoderOf(schema, false), 'backward')
}

/** The result is a promise only if a part returns one. */
function validation(schema: Zod4, runner: Zod4, direction: string): Validate {
  // Lets zod write the messages of a finished run.
  const reporter = withRun(schema, ({ value }) => value as Payload) as Zod4 & StandardSchema<unknown>
  const resultOf = (payload: Payload) =>
    payload.issues.length === 0
      ? { value: payload.value }
      : (reporter['~standard'].validate(payload) as Validation<unknown>)
  return (value) => {
    const result = runner._zod.run({ value, issues: [] }, { direction, async: true })
    return result instanceof Promise ? result.then(resultOf) : resultOf(result)
  }
}

function withRun({ _zod: { constr, def } }: Zod4, run: Run): Zod4 {
  const copy = new constr(def)
  copy._zod.run = run
  return copy
}

const encoders = { strict: new WeakMap<Zod4, Zod4>(), lenient: new WeakMap<Zod4, Zod4>() }

/** @param isStrict whether the part must also validate: for a union's choice, or before the application's encoder. */
function encoderOf(schema: Zod4, isStrict: boolean): Zod4 {
  const known = isStrict ? encoders.strict : encoders.lenient
  let encoder = known.get(schema)
  if (encoder !== undefined) return encoder
  let run: Run | undefined
  encoder = withRun(schema, (payload, context) =>
    payload.value === undefined && hasDefault(schema) ? payload : (run ??= runOf(schema, isStrict))(payload, context),
  )
  known.set(schema, encoder)
  return encoder
}

function hasDefault({ _zod }: Zod4): boolean {
  return WITH_DEFAULT.includes(_zod.def.type) || _zod.optin === 'defaulted'
}

function runOf(schema: Zod4, isStrict: boolean): Run {
  const { def, constr, values } = schema._zod
  // A discriminator has values.
  if (def.type === 'transform' || !(isStrict || values || hasCodec(schema, new Set()))) return (payload) => payload
  const selects = def.type === 'intersection' || (def.type === 'union' && def.discriminator === undefined)
  const parts = mapParts(def, (part, name) =>
    encoderOf(part, isStrict || selects || (name === 'out' && def.reverseTransform !== undefined)),
  )
  if (parts.lazy) return (parts.lazy as Zod4)._zod.run
  const isLeaf = Object.keys(parts).length === 0
  const encoder = isLeaf ? schema : new constr({ ...def, ...parts, checks: isStrict ? def.checks : [] })
  return (payload, context) => encoder._zod.run(payload, context)
}

function hasCodec(schema: Zod4, seen: Set<Zod4>): boolean {
  if (seen.has(schema)) return false
  const { def } = schema._zod
  let found = def.reverseTransform !== undefined || seen.add(schema).size > MAX_PARTS
  if (!found) mapParts(def, (part) => (found ||= hasCodec(part, seen)))
  return found
}

const lazyParts = new WeakMap<object, Zod4>()

/** Returns the fields of a definition that hold parts, with each part converted. */
function mapParts(def: Definition4, convert: (part: Zod4, name?: string) => unknown): Record<string, unknown> {
  const parts: Record<string, unknown> = {}
  for (const name of SINGLE_PARTS) if (def[name]) parts[name] = convert(def[name] as Zod4, name)
  for (const name of ['items', 'options'] as const) {
    if (Array.isArray(def[name])) parts[name] = def[name].map((part) => convert(part as Zod4))
  }
  if (def.type === 'object') {
    parts.shape = Object.fromEntries(Object.entries(def.shape).map(([name, part]) => [name, convert(part as Zod4)]))
  } else if (def.type === 'lazy') {
    if (!lazyParts.has(def)) lazyParts.set(def, def.getter() as Zod4)
    parts.lazy = convert(lazyParts.get(def)!)
  }
  return parts
}
