// Tests defaults, absent fields and unions, for records that another schema or no schema has written.
import assert from 'node:assert/strict'
import { randomUUID } from 'node:crypto'
import { test } from 'node:test'

import * as v from 'valibot'
import * as yup from 'yup'
import { z } from 'zod'
import { z as z3 } from 'zod/v3'

import { strictCodec } from '../dist/index.js'
import { readBack } from './queue.mjs'

test('an append stores the defaults, which a reader would otherwise compute again', async () => {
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
    const record = await readBack({ lines }, schema)
    assert.deepEqual([...record.value.lines.values()], [record.json().lines[0]])
    assert.deepEqual([...lines.values()], [{}])
  }
  const converting = z.object({ on: z.stringbool().default(true) }).transform((value) => ({ ...value, computed: 1 }))
  assert.deepEqual((await readBack({}, converting)).json(), { on: 'true' })
  await assert.rejects(readBack({ more: 1 }, strictCodec(line)), /field "more"/)
})

test('a reader takes null for an optional field, and a missing field for a nullable one', async () => {
  const [note, tip] = [z.string().optional(), z.number().nullable()]
  for (const schema of [
    z.object({ note, tip }),
    z.object({ note }).and(z.object({ tip })),
    z.union([z.object({ other: z.string() }), z.lazy(() => z.strictObject({ note, tip }))]),
    z3.object({ note: z3.string().optional(), tip: z3.number().nullable() }),
    v.object({ note: v.exactOptional(v.string()), tip: v.nullable(v.number()) }),
  ]) {
    assert.deepEqual((await readBack({ note: null }, null, schema)).value, { tip: null })
    await assert.rejects(readBack({ note: null }, schema), /would not read/)
  }
  const record = await readBack({ note: null }, null, z.object({ note: z.string().default('none') }))
  assert.throws(() => record.value, /is invalid/)
})

test('a union refuses a value that would lose a field as another member, and reads such a record', async () => {
  const codec = v.union([v.object({ a: v.number() }), v.object({ a: v.number(), b: v.number() })])
  await assert.rejects(readBack({ a: 1, b: 2 }, codec), /field "b".*literal field/)
  assert.deepEqual((await readBack({ a: 1, b: 2 }, null, codec)).value, { a: 1 })
})
