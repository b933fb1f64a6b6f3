// Tests asynchronous schemas in appends and reads: order, limits, cancellation and closing.
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { pipeline } from 'node:stream/promises'
import { test } from 'node:test'
import { setImmediate as nextTurn } from 'node:timers/promises'

import * as yup from 'yup'
import { z } from 'zod'
import * as mini from 'zod/mini'
import { z as z3 } from 'zod/v3'

import { AppendQueue } from '../dist/append-queue.js'
import { connect } from '../dist/index.js'
import { testRecord } from '../dist/testing.js'
import { Validations, AsyncValue } from '../dist/validations.js'
import { HANG_MS } from './deadlines.mjs'
import { client, firstRecords, queue, rejected, server } from './queue.mjs'

/** A schema that waits for `check`. Unlike zod, it calls it once for each value. */
const waitingFor = (check) => ({ '~standard': { validate: async (value) => (await check(value), { value }) } })

function gate() {
  let open
  const opened = new Promise((resolve) => (open = resolve))
  return { open, codec: waitingFor(({ n }) => n === 0 && opened) }
}

async function numbersOf(stream) {
  const reader = await client.streamReader(stream, { until: 'latest' })
  return (await reader.toReadable().toArray()).map(({ value }) => value.n)
}

test('appends keep their order and their values, and flush and close wait for them', async () => {
  await queue('ordered')
  const { open, codec } = gate()
  const producer = await client.producer('ordered', { codec })
  const value = new (class Counter {
    n = 0
  })()
  for (; value.n < 200; value.n += 1) void producer.append(value)
  void producer.append(testRecord({ n: 200 }))
  void producer.appendMany([{ n: 201 }, { n: 202 }], null, { timeoutMs: HANG_MS })
  assert.equal(producer.pending.records, 203)
  const flushed = producer.flush()
  await nextTurn()
  open()
  await flushed
  assert.deepEqual(await numbersOf('ordered'), [...Array(203).keys()])
  void producer.append({ n: 203 })
  const closed = producer.close()
  await assert.rejects(producer.append({ n: 204 }), { name: 'ClosedError' })
  assert.equal((await closed).acknowledged, 204)
})

test('closing the client stores the records that wait for their schema', async () => {
  await queue('closing')
  const own = await connect(server.url)
  const { open, codec } = gate()
  const appended = (await own.producer('closing', { codec })).appendMany([{ n: 0 }, { n: 1 }])
  const closed = own.close()
  await nextTurn()
  open()
  await Promise.all([closed, appended])
  assert.deepEqual(await numbersOf('closing'), [0, 1])
})

test('an invalid, aborted or late record fails alone', async () => {
  await queue('alone')
  const checked = await client.producer('alone', { codec: z.object({ n: z.int().refine(async (n) => n !== 2) }) })
  const { ids, message } = await checked.appendMany([{ n: 1 }, { n: 2 }, { n: 3 }]).catch((error) => error)
  assert.deepEqual(ids.map(Boolean), [true, false, true])
  assert.match(message, /field "n"/)

  const { open, codec } = gate()
  const producer = await client.producer('alone', { codec })
  const controller = new AbortController()
  const aborted = producer.append({ n: 0 }, { signal: controller.signal })
  const late = producer.append({ n: 0 }, { timeoutMs: 1 })
  const next = producer.append({ n: 4 })
  controller.abort()
  await assert.rejects(aborted, { name: 'CancelledError', mayHaveBeenApplied: false })
  await assert.rejects(late, { name: 'TimeoutError', mayHaveBeenApplied: false })
  await next
  const abandoned = assert.rejects(producer.append({ n: 0 }), { name: 'ClosedError' })
  assert.deepEqual(await producer.close({ timeoutMs: 1 }), { acknowledged: 1, failed: 1, unresolved: 0 })
  await abandoned
  open()
  assert.deepEqual(await numbersOf('alone'), [1, 3, 4])
})

test('a named producer stores nothing after a record that was withdrawn', async () => {
  await queue('named')
  const { open, codec } = gate()
  const producer = await client.producer('named', { codec, name: 'job' })
  const appended = [
    producer.append({ n: 0 }, { sequence: 1, timeoutMs: 1 }),
    producer.append({ n: 1 }, { sequence: 2 }),
  ]
  await Promise.all(appended.map((one) => assert.rejects(one)))
  open()
  assert.deepEqual(await numbersOf('named'), [])
})

test('few validations run at once, and a stream gets back-pressure', async () => {
  await queue('bounded')
  let [running, most] = [0, 0]
  const codec = waitingFor(async () => {
    most = Math.max(most, (running += 1))
    await nextTurn()
    running -= 1
  })
  const producer = await client.producer('bounded', { codec })
  const values = Array.from({ length: 2500 }, (_, n) => ({ n }))
  let taken = 0
  while (producer.tryAppend(values[taken])) taken += 1
  assert.equal(taken, 1000)
  await once(producer, 'drain')
  await pipeline(values.slice(taken), producer.toWritable())
  assert.equal(most, 64)
  assert.deepEqual(await numbersOf('bounded'), [...values.keys()])
})

test('the queue and the time of a validation are limited', async (t) => {
  const appends = new AppendQueue({ stream: 'full' })
  const waiting = appends.run(Array(250_000).fill({}), undefined, async () => undefined)
  assert.equal(appends.refusal().name, 'OverloadedError')
  await waiting
  assert.equal(appends.refusal(), undefined)

  t.mock.timers.enable({ apis: ['setTimeout'] })
  const { promise } = new Validations().run(() => new AsyncValue(new Promise(() => undefined)))
  t.mock.timers.tick(60_000)
  await assert.rejects(promise, { name: 'TimeoutError' })
})

test('batches, iterators, readers and both kinds of handler have validated values', async () => {
  await queue('read', [{ n: 1 }, { n: 'two' }, { n: '3' }])
  const codec = yup.object({ n: yup.number() })
  const check = ([one, two, three]) => {
    assert.deepEqual([one.value, three.value], [{ n: 1 }, { n: 3 }])
    assert.throws(() => two.value, { name: 'CodecError', message: /field "n"/ })
  }
  check(await firstRecords('read', 3, { codec }))
  const [{ id }] = await client.listShards('read')
  check((await (await client.polledReader('read', id, { codec, timeoutMs: HANG_MS })).read())[0])
  const consumerOf = async (name) => {
    await client.createSubscription(name, 'read')
    return client.consumer(name, { codec })
  }
  for await (const batch of await consumerOf('pulled')) {
    check(batch)
    break
  }
  const consumer = await consumerOf('handled')
  await consumer.run((batch) => (check(batch), consumer.stop()), { onError: 'stop' })
})

test('appends on the client keep their order, and its close waits for them up to the timeout', async () => {
  await queue('direct')
  const { open, codec } = gate()
  const [patient, hasty] = await Promise.all([connect(server.url), connect(server.url)])
  const abandoned = assert.rejects(hasty.append('direct', { n: 0 }, { codec }), { name: 'ClosedError' })
  await Promise.all([hasty.close({ timeoutMs: 1 }), abandoned])
  const appended = [patient.append('direct', { n: 0 }, { codec }), patient.append('direct', { n: 1 }, { codec })]
  const closed = patient.close()
  await nextTurn()
  open()
  await Promise.all([closed, ...appended])
  assert.deepEqual(await numbersOf('direct'), [0, 1])
})

test("an exception of zod's asynchronous code is no unhandled rejection", async () => {
  await queue('throwing', [{ n: 1 }])
  const fail = async () => assert.fail('no connection')
  for (const codec of [
    () => z.object({ n: z.int().refine(fail) }),
    () => z.object({ n: z.int().transform(fail) }),
    () => z.object({ n: z.custom(fail) }),
    () => z.object({ n: z.codec(z.int(), z.int(), { decode: fail, encode: fail }) }),
    () => mini.object({ n: mini.pipe(mini.int(), mini.transform(fail)) }),
    () => z3.object({ n: z3.number().refine(fail) }),
    () => z3.object({ n: z3.number().transform(fail) }),
    () => z3.object({ n: z3.lazy(() => z3.number().refine(fail)) }),
  ]) {
    await assert.rejects(client.append('throwing', { n: 1 }, { codec: codec() }), /no connection/)
    await assert.rejects(client.select('SELECT n FROM throwing', { codec: codec() }).all(), /no connection/)
  }
})

test('a handler is retried after an exception of the schema, but not after an issue', async () => {
  await queue('retried', [{ n: -1 }, { n: 1 }])
  const seen = []
  const check = async (n) => (seen.push(n) === 2 ? assert.fail('no connection') : n > 0)
  const consumer = await client.consumer('retried', { codec: z.object({ n: z.int().refine(check) }) })
  consumer.on('failure', () => undefined)
  await consumer.runRecords(() => consumer.stop(), { retries: 3, onError: 'reject' })
  assert.deepEqual(seen, [-1, 1, 1])
  assert.match((await rejected('retried', 1))[0][1], /is invalid/)
})
