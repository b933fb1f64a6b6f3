/** Reads the definitions of valibot's schemas. */
import type { Analysis } from './analysis.js'
import * as shapes from './shapes.js'
import type { Shape } from './shapes.js'

/** The fields that the schemas have between them. Each is set only for some types. */
interface Valibot {
  type: string
  async: boolean
  /** The schema has the fields of the first step. */
  pipe?: { kind: string; type: string }[]
  entries: object
  rest?: unknown
  item: unknown
  items: unknown[]
  key: unknown
  value: unknown
  options: unknown[]
  wrapped: unknown
  default?: unknown
  fallback?: unknown
  literal: unknown
  class: new () => unknown
  getter(input?: unknown): unknown
}

export function describeValibot(schema: Valibot, analysis: Analysis): Shape | undefined {
  const shape = shapeOf(schema, analysis)
  // The default of `nullable` replaces only null.
  const hasDefault = 'fallback' in schema || (schema.default !== undefined && schema.type !== 'nullable')
  return shape && hasDefault ? analysis.withDefault(shape) : shape
}

function shapeOf(schema: Valibot, analysis: Analysis): Shape | undefined {
  const { pipe = [] } = schema
  if (schema.async || pipe.some(({ kind }) => kind === 'transformation')) analysis.isPure = false
  const steps = pipe.filter(({ kind }) => kind === 'schema')
  analysis.all(steps)
  switch (schema.type) {
    case 'any':
    case 'unknown': {
      const typed = steps.find((step) => analysis.of(step) !== shapes.ANY)
      return typed ? analysis.before(typed) : shapes.ANY
    }
    case 'string':
      return pipe.some(({ type }) => type === 'iso_date') ? shapes.DAY : shapes.STRING
    case 'instance':
      return shapes.instance(schema.class)
    case 'literal':
      return shapes.literal([schema.literal])
    case 'picklist':
    case 'enum':
      return shapes.literal(schema.options)
    case 'optional':
    case 'exact_optional':
    case 'undefinedable':
      return shapes.orEmpty(analysis.of(schema.wrapped), undefined)
    case 'nullable':
      return shapes.orEmpty(analysis.of(schema.wrapped), null)
    case 'nullish':
      return shapes.orEmpty(shapes.orEmpty(analysis.of(schema.wrapped), null), undefined)
    case 'non_optional':
    case 'non_nullable':
    case 'non_nullish':
      return analysis.of(schema.wrapped)
    case 'object':
    case 'loose_object':
    case 'strict_object':
    case 'object_with_rest':
      return analysis.object(schema.entries, schema.rest)
    case 'array':
      return shapes.list(analysis.of(schema.item))
    case 'tuple':
    case 'loose_tuple':
    case 'strict_tuple':
    case 'tuple_with_rest':
      return shapes.list(schema.rest ? analysis.of(schema.rest) : shapes.ANY, analysis.all(schema.items))
    case 'set':
      return shapes.set(analysis.of(schema.value))
    case 'map':
      return shapes.map(analysis.of(schema.key), analysis.of(schema.value))
    case 'record':
      return shapes.record(analysis.of(schema.value))
    case 'union':
    case 'variant':
      return analysis.union(schema.options, schema.type === 'variant')
    case 'intersect':
      return shapes.intersection(analysis.all(schema.options))
    case 'lazy':
      // A getter with a parameter chooses the schema by the input.
      return schema.async || schema.getter.length > 0
        ? analysis.chosen((input) => schema.getter(input))
        : analysis.later(() => schema.getter())
  }
  return shapes.SIMPLE.get(schema.type)
}
