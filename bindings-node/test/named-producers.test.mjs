// Tests that a named producer stores nothing after a record that the next run must repeat.
import assert from 'node:assert/strict'
import { pipeline } from 'node:stream/promises'
import { test } from 'node:test'

import { z } from 'zod'

import { HANG_MS } from './deadlines.mjs'
import { client } from './queue.mjs'

async function numbersOf(stream) {
  const reader = await client.streamReader(stream, { until: 'latest' })
  return (await reader.toReadable().toArray()).map(({ value }) => value.n)
}

const refined = (check) => z.object({ n: z.int().refine(check) })
const throwing = (n) => n > 0 || assert.fail('no connection')
const nested = (depth) => (depth === 0 ? 1 : { n: nested(depth - 1) })

const CALLS = {
  stream: (producer, values) => pipeline(values, producer.toWritable({ sequence: (one) => values.indexOf(one) })),
  bulk: (producer, values) => producer.appendMany(values, null, { sequences: [0, 1, 2] }),
  limited: (producer, values) => producer.appendMany(values, null, { sequences: [0, 1, 2], timeoutMs: HANG_MS }),
}

test('a corrected record of a stream or a bulk call is stored by the next run', async () => {
  const cases = [
    [z.object({ n: z.int().positive() }), { n: -2 }],
    [refined(async (n) => n > 0), { n: -2 }],
    [refined(async (n) => throwing(n)), { n: -2 }],
    [undefined, { n: NaN }],
    [undefined, nested(31)],
    [undefined, 7],
  ]
  for (const [name, call] of Object.entries(CALLS)) {
    for (const [index, [codec, wrong]] of cases.entries()) {
      const stream = `${name}-${index}`
      await client.createStream(stream)
      const first = await client.producer(stream, { name: 'job', codec })
      await assert.rejects(call(first, [{ n: 1 }, wrong, { n: 3 }]), { name: 'InvalidArgumentError' })
      await assert.rejects(first.append({ n: 4 }, { sequence: 3 }), /has stopped/)
      await first.close()
      const second = await client.producer(stream, { name: 'job', codec })
      await call(second, [{ n: 1 }, { n: 2 }, { n: 3 }])
      assert.deepEqual(await numbersOf(stream), [1, 2, 3], stream)
    }
  }
})

test('a single append stops the producer if its refinement throws, but not if it is invalid', async () => {
  const cases = [
    [throwing, [1]],
    [async (n) => throwing(n), [1]],
    [async (n) => n > 0, [1, 3]],
  ]
  for (const [index, [check, stored]] of cases.entries()) {
    await client.createStream(`single-${index}`)
    const producer = await client.producer(`single-${index}`, { name: 'job', codec: refined(check) })
    await Promise.allSettled([1, -2, 3].map((n, sequence) => producer.append({ n }, { sequence })))
    assert.deepEqual(await numbersOf(`single-${index}`), stored)
  }
})
