/** Reads the definitions of schemas of zod 4 and zod 3. */
import type { Analysis } from './analysis.js'
import * as shapes from './shapes.js'
import type { Shape } from './shapes.js'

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
  discriminator?: string
  getter(): unknown
}

export interface Definition4 extends Definition {
  type: string
  format?: string
  checks?: { _zod: { def: { check: string; format?: string } } }[]
  shape: object
  element: unknown
  entries: object
  values: unknown[]
  reverseTransform?: unknown
  fn(value: unknown): unknown
}

export interface Payload {
  value: unknown
  issues: unknown[]
}

export type Run = (payload: Payload, context: object) => Payload | Promise<Payload>

export interface Zod4 {
  _zod: {
    def: Definition4
    bag: { Class?: new () => unknown }
    constr: new (def: object) => Zod4
    /** The schema of which this one is a copy with more checks or metadata. */
    parent?: Zod4
    /** Set if the schema takes only these values. */
    values?: unknown
    optin?: string
    run: Run
  }
}

const CHECKS_WITH_CODE = ['custom', 'overwrite', 'property']

export function describeZod4(schema: Zod4, analysis: Analysis): Shape | undefined {
  const { def } = schema._zod
  const checks = def.checks?.map((check) => check._zod.def.check).filter((name) => CHECKS_WITH_CODE.includes(name))
  if (checks?.length) analysis.isPure = false
  if (checks?.some((name) => name !== 'overwrite')) analysis.mayReject = true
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
    case 'custom': {
      const Class = classOf(schema)
      if (Class) return shapes.instance(Class)
      ;[analysis.isPure, analysis.mayReject] = [false, true]
      return shapes.checked((value) => def.fn(value))
    }
    case 'pipe':
      if (def.reverseTransform === undefined) break
      ;[analysis.isPure, analysis.mayEncode, analysis.mayReject] = [false, true, true]
      analysis.of(def.out)
      return analysis.of(def.in)
  }
  return describeShared(def.type, def, analysis)
}

function classOf({ _zod: { bag, parent } }: Zod4): (new () => unknown) | undefined {
  return bag.Class ?? (parent && classOf(parent))
}

interface Effect {
  type: string
  refinement?(...args: unknown[]): unknown
  transform?(...args: unknown[]): unknown
}

interface Zod3 {
  _def: Definition & {
    typeName: string
    checks: { kind: string }[]
    shape(): object
    type: unknown
    schema: Zod3
    effect: Effect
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
      observeRejections(def.effect)
      if (def.effect.type === 'preprocess') return analysis.before(def.schema)
      // `z.instanceof` is a refinement of `z.any()`.
      if (def.effect.type === 'refinement' && def.schema._def.typeName === 'ZodAny') {
        return shapes.checked((value) => schema.safeParse(value).success)
      }
      return analysis.of(def.schema)
  }
  return describeShared(type, def, analysis)
}

const observed = new WeakSet<Effect>()

/**
 * zod 3 first validates synchronously, and drops the promise of an asynchronous function. Its rejection would end the
 * process. The wrapper changes no result, and `parseAsync` instead would make every refinement wait.
 */
function observeRejections(effect: Effect): void {
  if (observed.has(effect)) return
  observed.add(effect)
  const name = effect.type === 'refinement' ? 'refinement' : 'transform'
  const call = effect[name]!
  effect[name] = (...args) => {
    const result = call.apply(effect, args)
    if (result instanceof Promise) result.catch(() => undefined)
    return result
  }
}

function describeShared(type: string, def: Definition, analysis: Analysis): Shape | undefined {
  if (def.coerce) return shapes.ANY
  switch (type) {
    case 'template_literal':
      return shapes.STRING
    case 'default':
    case 'prefault':
    case 'catch':
      return analysis.withDefault(analysis.of(def.innerType))
    case 'optional':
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
      return analysis.union(def.options, def.discriminator !== undefined)
    case 'intersection':
      return shapes.intersection(analysis.all([def.left, def.right]))
    case 'pipe':
    case 'pipeline':
      analysis.of(def.out)
      return analysis.of(def.in) === shapes.ANY ? analysis.before(def.out) : analysis.of(def.in)
    case 'lazy':
      return analysis.later(() => def.getter())
  }
  return shapes.SIMPLE.get(type)
}
