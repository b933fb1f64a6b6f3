// Tests how records are spread over handlers, and that handlers share the event loop.
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'

import { block, until } from './observe.mjs'
import { client, queue } from './queue.mjs'

const numbers = (count) => Array.from({ length: count }, (_, index) => index)
const numberOf = ({ payload }) => Number(String(payload))
const ascending = (list) => list.toSorted((one, other) => one - other)

/** Appends the numbers below `count` in bulk, with `keys` different keys. */
async function jobs(name, count, keys, options) {
  await queue(name, [], options)
  const producer = await client.producer(name)
  await producer.appendMany(
    numbers(count).map(String),
    numbers(count).map((number) => `key-${number % keys}`),
  )
  await producer.close()
}

for (const [name, options] of [
  ['unordered', { order: 'none' }],
  ['by-key', {}],
]) {
  test(`all handlers work on one appended batch: ${name}`, async () => {
    await jobs(name, 40, 40, options)
    const consumer = await client.consumer(name)
    const started = []
    let release
    const released = new Promise((resolve) => (release = resolve))
    const run = consumer.runRecords((record) => (started.push(numberOf(record)), released), { concurrency: 20 })
    await until(() => started.length >= 20)
    await sleep(50)
    assert.deepEqual(ascending(started), numbers(20))
    release()
    await until(() => started.length === 40)
    await Promise.all([consumer.stop(), run])
    assert.deepEqual(ascending(started), numbers(40))
  })
}

test('concurrent calls begin in the order of their records', async () => {
  await jobs('begun', 200, 1, { order: 'none' })
  const consumer = await client.consumer('begun')
  const begun = []
  const handler = async (record) => begun.push(numberOf(record)) === 200 && consumer.stop()
  await consumer.runRecords(handler, { concurrency: 8 })
  assert.deepEqual(begun, numbers(200))
})

/** Returns a handler that notes the records of each key, and whether two of one key have overlapped. */
function tracker() {
  const seen = { byKey: new Map(), overlaps: 0, count: 0 }
  const busy = new Set()
  const handle = async (record) => {
    if (busy.has(record.key)) seen.overlaps += 1
    busy.add(record.key)
    seen.byKey.set(record.key, [...(seen.byKey.get(record.key) ?? []), numberOf(record)])
    await sleep(2 + (numberOf(record) % 5))
    busy.delete(record.key)
    seen.count += 1
  }
  const assertOrder = (count, keys) => {
    const expected = numbers(keys).map((key) => [`key-${key}`, numbers(count).filter((each) => each % keys === key)])
    assert.deepEqual(seen, { byKey: new Map(expected), overlaps: 0, count })
  }
  return { seen, handle, assertOrder }
}

test('concurrent handlers keep the order of each key', async () => {
  await jobs('keys', 120, 6)
  const consumer = await client.consumer('keys')
  const { seen, handle, assertOrder } = tracker()
  const run = consumer.runRecords(handle, { concurrency: 8 })
  await until(() => seen.count === 120)
  await Promise.all([consumer.stop(), run])
  assertOrder(120, 6)
})

for (const kind of ['sync', 'async']) {
  test(`${kind} handlers that never wait let timers run, and an abort repeats no finished record`, async () => {
    await jobs(kind, 300, 1)
    const consumer = await client.consumer(kind)
    const abort = new AbortController()
    const handled = []
    const work = (record) => {
      if (handled.push(numberOf(record)) === 1) setTimeout(() => abort.abort(), 1)
      block(1)
    }
    const handler = kind === 'sync' ? work : async (record) => work(record)
    await assert.rejects(consumer.runRecords(handler, { signal: abort.signal }), { name: 'CancelledError' })
    assert.ok(handled.length < 20, `${handled.length} calls before the timer`)
    await consumer.stop()
    const next = await client.consumer(kind)
    await next.runRecords((record) => handled.push(numberOf(record)) === 300 && next.stop())
    assert.deepEqual(handled, numbers(300))
  })
}

test('a retry gets an unchanged record, and a failure names only that record', async () => {
  await queue('changed', ['a', 'b', 'c'])
  const consumer = await client.consumer('changed')
  const failed = []
  consumer.on('failure', ({ batch }) => failed.push(batch.ids.map(({ batchIndex }) => batchIndex)))
  const calls = []
  const handler = ({ payload }, { tries }) => {
    calls.push(String(payload))
    if (calls.at(-1) === 'c') return consumer.stop()
    if (calls.at(-1) === 'b' && tries < 3) throw payload.fill('x')
  }
  await consumer.runRecords(handler, { retries: 2, retryBaseMs: 1 })
  assert.deepEqual(calls, ['a', 'b', 'b', 'b', 'c'])
  assert.deepEqual(failed, [[1], [1]])
})
