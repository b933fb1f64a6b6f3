// Tests defaults, absent fields and event types, for records that another schema or no schema has written.
import assert from 'node:assert/strict'
import { randomUUID } from 'node:crypto'
import { test } from 'node:test'

import * as v from 'valibot'
import * as yup from 'yup'
import { z } from 'zod'
import { z as z3 } from 'zod/v3'

import { lenientCodec, storeDefaults, strictCodec } from '../dist/index.js'
import { readBack } from './queue.mjs'

/** Returns a function that asserts the warnings since its last call. */
function warningsOf(t) {
  const { mock } = t.mock.method(process, 'emitWarning', () => undefined)
  return (...patterns) => {
    const messages = mock.calls.map((call) => call.arguments[0])
    assert.equal(messages.length, patterns.length, messages.join('\n'))
    patterns.forEach((pattern, index) => assert.match(messages[index], pattern))
    mock.resetCalls()
  }
}

test('storeDefaults stores what a reader would otherwise compute again', async (t) => {
  const warned = warningsOf(t)
  const line = z.object({ id: z.uuid().default(randomUUID) })
  for (const [schema, lines = [{}]] of [
    [strictCodec(z.object({ lines: z.array(line) }))],
    [z.object({ lines: z.array(line.refine(async () => true)) })],
    [z.object({ lines: z.set(line) }), new Set([{}])],
    [z.object({ lines: z.map(z.string(), line) }), new Map([['0', {}]])],
    [z3.object({ lines: z3.array(z3.object({ id: z3.string().default(randomUUID) })) })],
    [v.object({ lines: v.array(v.object({ id: v.optional(v.string(), () => randomUUID()) })) })],
    [yup.object({ lines: yup.array(yup.object({ id: yup.string().default(() => randomUUID()) })) })],
  ]) {
    const record = await readBack({ lines }, storeDefaults(schema))
    assert.deepEqual([...record.value.lines.values()], [record.json().lines[0]])
    assert.deepEqual([...lines.values()], [{}])
  }
  const converting = z.object({ on: z.stringbool().default(true) }).transform((value) => ({ ...value, computed: 1 }))
  assert.deepEqual((await readBack({}, storeDefaults(converting))).json(), { on: 'true' })
  await assert.rejects(readBack({ more: 1 }, strictCodec(storeDefaults(line))), /field "more"/)
  warned()
})

test('a default that is not stored causes one warning', async (t) => {
  const warned = warningsOf(t)
  const schema = z.object({ currency: z.string().default('EUR'), count: z.int().default(1) })
  await readBack({ currency: 'USD', count: 2 }, schema)
  warned()
  for (const value of [{ count: 2 }, {}]) assert.deepEqual((await readBack(value, schema)).json(), value)
  warned(/default of field "currency" is not stored.*storeDefaults/)
})

test('only a lenient codec takes null for an optional field, and a missing field for a nullable one', async () => {
  const [note, tip] = [z.string().optional(), z.number().nullable()]
  for (const schema of [
    z.object({ note, tip }),
    z.object({ note }).and(z.object({ tip })),
    z.union([z.object({ other: z.string() }), z.lazy(() => z.strictObject({ note, tip }))]),
    z3.object({ note: z3.string().optional(), tip: z3.number().nullable() }),
    v.object({ note: v.exactOptional(v.string()), tip: v.nullable(v.number()) }),
  ]) {
    assert.deepEqual((await readBack({ note: null }, null, lenientCodec(schema))).value, { tip: null })
    const refused = await readBack({ note: null }, null, schema)
    assert.throws(() => refused.value, /is invalid.*lenientCodec/)
    await assert.rejects(readBack({ note: null }, lenientCodec(schema)), /would not read/)
  }
  const record = await readBack({ note: null }, null, lenientCodec(z.object({ note: z.string().default('none') })))
  assert.throws(() => record.value, /is invalid/)
})

test('a union warns once if it has to guess', async (t) => {
  const warned = warningsOf(t)
  const read = async (value, schema) => (await readBack(value, null, schema)).value
  const event = z.object({ id: z.int(), coupon: z.string().optional() }).or(z.object({ id: z.int() }))
  await read({ id: 1, coupon: 'a' }, event)
  await read({ id: 1 }, z.object({ id: z.int().negative() }).or(z.object({ id: z.int().positive() })))
  warned()
  for (const value of [{ id: 1 }, { id: 1, more: 2 }]) assert.deepEqual(await read(value, event), { id: 1 })
  warned(/fits several/)
  await read({ a: 1, b: 2 }, v.union([v.object({ a: v.number() }), v.object({ a: v.number(), b: v.number() })]))
  warned(/member 1.*has fields that/)
  const pay = z.union([z.object({ card: z.string() }), z.object({ note: z.string().default('') })])
  assert.deepEqual(await read({ pay: { code: 'gift' } }, z.object({ pay })), { pay: { note: '' } })
  warned(/member 2.*has fields that/)
  const created = z.object({ id: z.int() })
  for (const type of ['Created', 'Created']) await read({ id: 1, type }, created)
  warned()
  await read({ id: 1, type: 'Cancelled' }, created)
  warned(/another class/)
})
