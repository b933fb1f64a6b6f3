// Tests the conversion of idempotency keys and delivery times.
import assert from 'node:assert/strict'
import { pipeline } from 'node:stream/promises'
import { test } from 'node:test'

import { z } from 'zod'

import { client } from './queue.mjs'

test('appends that share a native call keep their own annotations, also beside invalid ones', async () => {
  for (const [index, n] of [z.int(), z.int().refine(async () => true)].entries()) {
    const { name } = await client.createStream(`annotated${index}`, { backlogDurationSecs: 3600 })
    const producer = await client.producer(name, { codec: z.object({ n }) })
    const id = await producer.append({ n: 0 })
    await pipeline([{ n: 1 }], producer.toWritable({ idempotencyKey: () => id }))
    const settled = await Promise.allSettled([
      producer.append({ n: 'invalid' }, { idempotencyKey: 'a' }),
      producer.append({ n: 2 }),
      producer.append({ n: 3 }, { idempotencyKey: String(id) }),
      producer.append({ n: 4 }, { delayMs: 7_200_000 }),
      producer.append({ n: 5 }, { idempotencyKey: 'a', deliverAt: Date.now() + 0.5 }),
    ])
    const outcomes = settled.map(({ value, reason }) => value?.isDuplicate ?? reason.kind)
    assert.deepEqual(outcomes, ['invalid_argument', false, true, 'invalid_argument', false])
    await producer.close()
  }
})

test('invalid annotations are refused', async () => {
  const { name } = await client.createStream('refusing')
  for (const [options, message] of [
    [{ idempotencyKeys: 'ab' }, /one key for each/],
    [{ idempotencyKeys: ['a'] }, /as many items/],
    [{ idempotencyKeys: ['a', {}] }, /string or a RecordId/],
    [{ deliverAt: new Date('never') }, /valid Date/],
    [{ deliverAt: Date.now() / 1000 }, /looks like seconds/],
    [{ delayMs: [0, NaN] }, /delayMs/],
  ]) {
    await assert.rejects(client.appendMany(name, ['x', 'y'], null, options), { kind: 'invalid_argument', message })
  }
})
