/** Reads the definitions of schemas of zod 4 and zod 3, and runs the encoder of zod 4. */
import type { Analysis } from './analysis.js'
import * as shapes from './shapes.js'
import type { Shape } from './shapes.js'
import type { Issue, Validation } from './standard-schema.js'

/** The fields that the definitions have between them. Each is set only for some types. */
interface Definition {
  coerce?: boolean
  innerType: unknown
  keyType: unknown
  valueType: unknown
  left: unknown
  right: unknown
  in: unknown
  out: unknown
  catchall?: unknown
  rest?: unknown
  items: unknown[]
  options: unknown[]
  getter(): unknown
}

interface Definition4 extends Definition {
  type: string
  format?: string
  checks?: { _zod: { def: { check: string; format?: string } } }[]
  shape: object
  element: unknown
  entries: object
  values: unknown[]
  reverseTransform?: unknown
}

interface Payload {
  value: unknown
  issues: (Partial<Issue> & { code: string })[]
}

type Encoded = { success: true; data: unknown } | { success: false; error: { issues: readonly Issue[] } }

export interface Zod4 {
  _zod: {
    def: Definition4
    bag: { Class?: new () => unknown }
    run(payload: Payload, context: object): Payload | Promise<Payload>
  }
  /** Schemas of `zod/mini` have no methods. */
  safeEncode?(value: unknown): Encoded
  safeEncodeAsync?(value: unknown): Promise<Encoded>
}

const CHECKS_WITH_CODE = ['custom', 'overwrite', 'property']

export function describeZod4({ _zod: { def, bag } }: Zod4, analysis: Analysis): Shape | undefined {
  if (def.checks?.some((check) => CHECKS_WITH_CODE.includes(check._zod.def.check))) analysis.isPure = false
  switch (def.type) {
    case 'string':
      if (def.coerce) return shapes.ANY
      return def.format === 'date' ? shapes.DAY : shapes.STRING
    case 'literal':
      return shapes.literal(def.values)
    case 'enum':
      return shapes.literal(Object.values(def.entries))
    case 'object':
      return analysis.object(def.shape, def.catchall)
    case 'array':
      return shapes.list(analysis.of(def.element))
    case 'custom':
      return bag.Class && shapes.instance(bag.Class)
    case 'pipe':
      if (def.reverseTransform !== undefined) [analysis.mayEncode, analysis.isPure] = [true, false]
  }
  return describeShared(def.type, def, analysis)
}

interface Zod3 {
  _def: Definition & {
    typeName: string
    checks: { kind: string }[]
    shape(): object
    type: unknown
    schema: Zod3
    effect: { type: string }
    value: unknown
    values: object
  }
  safeParse(value: unknown): { success: boolean }
}

export function describeZod3(schema: Zod3, analysis: Analysis): Shape | undefined {
  const def = schema._def
  const type = def.typeName.slice('Zod'.length).toLowerCase()
  switch (type) {
    case 'string':
      if (def.coerce) return shapes.ANY
      return def.checks.some(({ kind }) => kind === 'date') ? shapes.DAY : shapes.STRING
    case 'literal':
      return shapes.literal([def.value])
    case 'enum':
    case 'nativeenum':
      return shapes.literal(Object.values(def.values))
    case 'object':
      return analysis.object(
        def.shape(),
        (def.catchall as Zod3)._def.typeName === 'ZodNever' ? undefined : def.catchall,
      )
    case 'array':
      return shapes.list(analysis.of(def.type))
    case 'branded':
      return analysis.of(def.type)
    case 'effects':
      analysis.isPure = false
      if (def.effect.type === 'preprocess') return shapes.ANY
      // `z.instanceof` is a refinement of `z.any()`.
      if (def.effect.type === 'refinement' && def.schema._def.typeName === 'ZodAny') return checkedBy(schema)
      return analysis.of(def.schema)
  }
  return describeShared(type, def, analysis)
}

function checkedBy(schema: Zod3): Shape {
  return shapes.checked((value) => {
    try {
      return schema.safeParse(value).success
    } catch {
      // The check is asynchronous, or the validation will report its exception.
      return true
    }
  })
}

function describeShared(type: string, def: Definition, analysis: Analysis): Shape | undefined {
  if (def.coerce) return shapes.ANY
  switch (type) {
    case 'template_literal':
      return shapes.STRING
    case 'optional':
    case 'default':
    case 'prefault':
    case 'catch':
      return shapes.orEmpty(analysis.of(def.innerType), undefined)
    case 'nullable':
      return shapes.orEmpty(analysis.of(def.innerType), null)
    case 'readonly':
      // It freezes the value, which can be the input.
      analysis.isPure = false
      return analysis.of(def.innerType)
    case 'nonoptional':
      return analysis.of(def.innerType)
    case 'tuple':
      return shapes.list(def.rest ? analysis.of(def.rest) : shapes.ANY, analysis.all(def.items))
    case 'set':
      return shapes.set(analysis.of(def.valueType))
    case 'map':
      return shapes.map(analysis.of(def.keyType), analysis.of(def.valueType))
    case 'record':
      analysis.of(def.keyType)
      return shapes.record(analysis.of(def.valueType))
    case 'union':
    case 'discriminatedunion':
      return shapes.union(analysis.all(def.options))
    case 'intersection':
      return shapes.intersection(analysis.all([def.left, def.right]))
    case 'pipe':
    case 'pipeline':
      analysis.of(def.out)
      return analysis.of(def.in)
    case 'lazy':
      return analysis.later(() => def.getter())
  }
  return shapes.SIMPLE.get(type)
}

/** Converts a value of a schema's output type to its input type. Throws if a part converts in only one direction. */
export function encodeWithZod(
  schema: Zod4,
  value: unknown,
  isAsync: boolean,
): Validation<unknown> | Promise<Validation<unknown>> {
  if (schema.safeEncode && schema.safeEncodeAsync) {
    const resultOf = (result: Encoded) => (result.success ? { value: result.data } : { issues: result.error.issues })
    return isAsync ? schema.safeEncodeAsync(value).then(resultOf) : resultOf(schema.safeEncode(value))
  }
  const resultOf = ({ value, issues }: Payload) =>
    issues.length === 0 ? { value } : { issues: issues.map(({ code, message = code, path }) => ({ message, path })) }
  const result = schema._zod.run({ value, issues: [] }, { direction: 'backward', async: isAsync })
  return result instanceof Promise ? result.then(resultOf) : resultOf(result)
}
