// Tests with generated schemas and values that a strict append either fails and names a field, or is read back equal.
import assert from 'node:assert/strict'
import { test } from 'node:test'

import * as v from 'valibot'
import { z as z4 } from 'zod'
import { z as z3 } from 'zod/v3'

import { conversionsOf } from '../dist/codec.js'
import { Decimal, SqlDate, SqlInterval, SqlTime, strictCodec } from '../dist/index.js'
import { promiseOf } from '../dist/validations.js'
import { WITH_LABELS, client, firstRecords, queue } from './queue.mjs'
import { seeded } from './random.mjs'

const SCHEMAS = process.env.HSTREAM_TEST_ALL ? 500 : 75
const VALUES = 4

const zod = (z) => ({
  ...z,
  instance: z.instanceof,
  record: (value) => z.record(z.string(), value),
  variant: z.discriminatedUnion,
  withDefault: (schema, value) => schema.default(() => value),
  transform: (schema, convert) => schema.transform(convert),
  slow: (schema) => schema.refine(async () => true),
})
const LIBRARIES = {
  'zod 4': zod(z4),
  'zod 3': zod(z3),
  valibot: {
    ...v,
    ...Object.fromEntries(
      ['object', 'array', 'tuple', 'set', 'map', 'union', 'variant', 'optional', 'nullable'].map((name) => [
        name,
        (...parts) => (hasAsync(parts) ? v[`${name}Async`] : v[name])(...parts),
      ]),
    ),
    record: (value) => (value.async ? v.recordAsync : v.record)(v.string(), value),
    withDefault: (schema, value) => (schema.async ? v.optionalAsync : v.optional)(schema, () => value),
    transform: (schema, convert) => v.pipe(schema, v.transform(convert)),
    slow: (schema) =>
      v.pipeAsync(
        schema,
        v.checkAsync(async () => true),
      ),
  },
}

function hasAsync(part) {
  return typeof part === 'object' && ('~standard' in part ? part.async : Object.values(part).some(hasAsync))
}

/** Makes models: a schema, a function for its values, and whether the append may refuse them. */
function generator(lib, below) {
  const pick = (choices) => choices[below(choices.length)]
  const some = (make) => Array.from({ length: below(4) }, (_, index) => make(index))
  const leaf = (schema, values, isLossy = false) => ({ schema, value: () => pick(values), isLossy })
  const from = (parts, schema, value) => ({ schema, value, isLossy: parts.some((part) => part.isLossy) })
  const texts = ['', 'a', '7', '12.50', 'true', '2026-01-31', '2026-01-31T13:00:00Z', '名😀']
  const numbers = [0, 7, -2.5, 1e300, 2 ** 53]
  const integers = [0n, -5n, 2n ** 53n, -(2n ** 63n), 2n ** 100n]
  const dates = [0, -1, 1769864400123, Date.UTC(12026, 0)].map((time) => new Date(time))
  const decimals = ['0', '-12.50', `${'9'.repeat(20)}.${'1'.repeat(18)}`].map((digits) => new Decimal(digits))
  const exact = [
    () => leaf(lib.string(), texts),
    () => leaf(lib.number(), numbers),
    () => leaf(lib.boolean(), [true, false]),
    () => leaf(lib.bigint(), integers),
    () => leaf(lib.date(), dates),
    () => leaf(lib.instance(Decimal), decimals),
    () => leaf(lib.instance(Buffer), [Buffer.of(), Buffer.of(0, 255)]),
    () => leaf(lib.instance(SqlDate), [new SqlDate('2024-02-29')]),
    () => leaf(lib.instance(SqlTime), [new SqlTime('13:00:00'), new SqlTime('23:59:59.999999')]),
    () => leaf(lib.instance(SqlInterval), [new SqlInterval('P1M2DT-1.5S')]),
    () => leaf(lib.object({ $numberLong: lib.string() }), [{ $numberLong: '7.5' }, { $numberLong: 'x' }]),
    () => leaf(lib.record(lib.string()), [{ $timestamp: 'soon' }, { $numberDecimal: 'x' }, {}]),
    ...(lib.coerce ? [() => leaf(lib.coerce.bigint(), integers), () => leaf(lib.coerce.date(), dates)] : []),
  ]
  const lossy = [
    () =>
      leaf(
        lib.transform(lib.number(), (n) => n * 100),
        numbers,
        true,
      ),
    () => leaf(lib.transform(lib.string(), Number), numbers, true),
    () =>
      leaf(
        lib.transform(lib.string(), (text) => text.toUpperCase()),
        texts,
        true,
      ),
    () => leaf(lib.unknown(), [...texts, ...integers, ...dates, new Set([1]), [undefined], { $numberLong: '7' }], true),
    () => leaf(lib.record(lib.string()), [{ $timestamp: texts[6] }, { $numberDecimal: '1.0' }, {}], true),
    () => leaf(lib.object({ a: lib.number() }), [{ a: 1 }, { a: 1, secret: 'x' }], true),
    () => leaf(lib.number(), [1, NaN, Infinity, '1', null], true),
    ...(lib.codec
      ? [
          () => leaf(lib.stringbool(), [true, false], true),
          () =>
            leaf(
              lib.codec(lib.int(), lib.number(), { decode: (n) => n / 100, encode: (n) => Math.round(n * 100) }),
              [12, 0.125],
              true,
            ),
        ]
      : []),
  ]
  const object = (depth, first = {}) => {
    const fields = Object.entries({
      ...first,
      a: model(depth),
      ...Object.fromEntries(some((n) => [`f${n}`, model(depth)])),
    })
    const each = (get) => Object.fromEntries(fields.map(([name, field]) => [name, get(field)]))
    return from(
      fields.map(([, field]) => field),
      lib.object(each((field) => field.schema)),
      () => each((field) => field.value()),
    )
  }
  const composed = [
    (one) => from([one], lib.array(one.schema), () => some(one.value)),
    (one) => from([one], lib.set(one.schema), () => new Set(below(2) ? [one.value()] : [])),
    (one) => from([one], lib.record(one.schema), () => Object.fromEntries(some((n) => [`k${n}`, one.value()]))),
    (one) => from([one], lib.map(lib.number(), one.schema), () => new Map(some((n) => [1.5 - n, one.value()]))),
    (one) => from([one], lib.map(lib.bigint(), one.schema), () => new Map(some((n) => [integers[n], one.value()]))),
    (one) => from([one], lib.nullable(one.schema), () => (below(3) ? one.value() : null)),
    // Without the required field, a union would rightly add the default to the empty object of another member.
    (one) =>
      from([one], lib.object({ d: lib.withDefault(one.schema, one.value()), e: lib.boolean() }), () => ({
        d: one.value(),
        e: true,
      })),
    (one) => from([one], lib.slow(one.schema), one.value),
    (one) => from([one], lib.object({ o: lib.optional(one.schema) }), () => (below(3) ? { o: one.value() } : {})),
    (one, depth, other = model(depth)) =>
      from([one, other], lib.tuple([one.schema, other.schema]), () => [one.value(), other.value()]),
    (_, depth) => object(depth),
    (_, depth, members = ['x', 'y'].map((type) => object(depth, { type: leaf(lib.literal(type), [type]) }))) =>
      from(
        members,
        lib.variant(
          'type',
          members.map(({ schema }) => schema),
        ),
        () => pick(members).value(),
      ),
    // Two members can have the same stored form.
    (one, depth, other = model(depth)) => ({
      ...from([], lib.union([one.schema, other.schema]), () => pick([one, other]).value()),
      isLossy: true,
    }),
  ]
  const model = (depth) =>
    depth > 0 && below(2) ? pick(composed)(model(depth - 1), depth - 1) : pick(below(10) ? exact : lossy)()
  return () => object(3)
}

for (const [index, [name, lib]] of Object.entries(LIBRARIES).entries()) {
  test(`${name}: a value is read back equal, or its append fails and names a field`, async () => {
    const stream = `generated-${index}`
    await queue(stream)
    const next = generator(lib, seeded(69 + index))
    const accepted = new Map()
    let refused = 0
    for (let count = 0; count < SCHEMAS; count += 1) {
      const { schema, value, isLossy } = next()
      const append = async (given) => {
        try {
          accepted.set(String(await client.append(stream, given, { codec: isLossy ? strictCodec(schema) : schema })), [
            schema,
            given,
          ])
        } catch (error) {
          if (!isLossy) throw error
          assert.equal(error.name, 'InvalidArgumentError')
          assert.match(error.message, /field "(a|f\d)/)
          refused += 1
        }
      }
      await Promise.all(Array.from({ length: VALUES }, value).map(append))
    }
    assert.ok(refused > SCHEMAS / 8 && accepted.size > 3 * refused, `${accepted.size} accepted, ${refused} refused`)
    for (const record of await firstRecords(stream, accepted.size, { codec: WITH_LABELS })) {
      const [schema, given] = accepted.get(String(record.id))
      assert.deepEqual(await promiseOf(conversionsOf(schema).decode(record)), given)
    }
  })
}
