// Tests nack, postpone, reject, delivery counts, the extension of the ack deadline and graceful shutdown.
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { test } from 'node:test'

import { HANG_MS, NEVER_MS } from './deadlines.mjs'
import { until } from './observe.mjs'
import { client, firstRecords, queue, rejected, server } from './queue.mjs'
import { runScript, startScript } from './script.mjs'

const timeoutMs = HANG_MS
const callOf = ({ payload, deliveryCount }) => `${payload}:${deliveryCount}`

test('batches and ids can be nacked and rejected', async () => {
  await queue('pulled', ['a'])
  const consumer = await client.consumer('pulled')
  const first = await consumer.nextBatch({ timeoutMs })
  for (const wrong of [-1, NaN, '5']) assert.throws(() => first.nack(wrong), { name: 'InvalidArgumentError' })
  assert.throws(() => first.reject(), { name: 'InvalidArgumentError' })
  first.nack()
  const second = await consumer.nextBatch({ timeoutMs })
  consumer.nack(second.ids, 0)
  const third = await consumer.nextBatch({ timeoutMs })
  assert.deepEqual([first.deliveryCount, second.deliveryCount, third.records[0].deliveryCount], [1, 2, 3])
  third.reject('batch')
  await client.append('pulled', 'b')
  consumer.reject(await consumer.nextBatch({ timeoutMs }), 'ids')
  assert.deepEqual((await rejected('pulled', 2)).sort(), [
    ['a', 'batch'],
    ['b', 'ids'],
  ])
  await consumer.stop()
  const [read] = await firstRecords('pulled', 1)
  assert.equal(read.deliveryCount, undefined)
  assert.throws(() => read.nack(), /records from a reader/)
})

test('records, batches and ids pass their delay on, and postponing uses no attempt', async () => {
  await queue('postponed', ['a'], { maxDeliveries: 2 })
  const consumer = await client.consumer('postponed', { signal: AbortSignal.timeout(timeoutMs) })
  const first = await consumer.nextBatch({ timeoutMs })
  for (const wrong of [-1, undefined, '5']) assert.throws(() => first.postpone(wrong), { name: 'InvalidArgumentError' })
  first.postpone(0)
  consumer.postpone((await consumer.nextBatch({ timeoutMs })).ids, 0)
  const [calls, times] = [[], []]
  await consumer.runRecords((record) => {
    times.push(performance.now())
    if (calls.push(callOf(record)) === 1) return record.postpone(300)
    return calls.length === 2 ? record.nack(300) : consumer.stop()
  })
  assert.deepEqual(calls, ['a:1', 'a:1', 'a:2'])
  assert.ok(times[1] - times[0] >= 290 && times[2] - times[1] >= 290)
})

test('pulled records outlast the ack timeout only while they are extended', async (t) => {
  const ways = {
    record: (batch) => batch.records[0].extend(),
    batch: (batch) => batch.extend(),
    ids: (batch, consumer) => consumer.extend(batch.ids),
    none: () => undefined,
  }
  const consumers = new Map()
  for (const [way, extend] of Object.entries(ways)) {
    await queue(way, ['a'], { ackTimeoutSecs: 3 })
    const consumer = await client.consumer(way)
    const extending = setInterval(extend, 100, await consumer.nextBatch({ timeoutMs }), consumer)
    t.after(() => (clearInterval(extending), consumer.stop()))
    consumers.set(way, consumer)
  }
  const next = async (way) => (await consumers.get(way).nextBatch({ timeoutMs })).records.map(callOf)
  // This record was delivered last, so the first deadlines of the others have passed when it returns.
  assert.deepEqual(await next('none'), ['a:2'])
  for (const way of ['record', 'batch', 'ids']) {
    await client.append(way, 'marker')
    assert.deepEqual(await next(way), ['marker:1'], way)
  }
})

test('the policies nack and reject, and the exception with its causes as the reason', async () => {
  await queue('policies', ['a'])
  const consumer = await client.consumer('policies')
  consumer.on('failure', () => undefined)
  const cause = new AggregateError([new Error('refused'), 'unreachable'])
  cause.cause = cause
  const handler = (record) => Promise.reject(new RangeError(callOf(record), { cause }))
  const onFailure = ({ batch }) => (batch.deliveryCount === 1 ? 'nack' : undefined)
  const run = consumer.runRecords(handler, { onFailure, onError: 'reject' })
  assert.deepEqual(await rejected('policies', 1), [['a', 'RangeError: a:2: refused: unreachable']])
  await Promise.all([consumer.stop(), run])
})

/** Starts a worker whose `work` lasts until it has received a signal. Resolves when the work has begun. */
async function startWorker(name, consume) {
  const worker = startScript(
    server.url,
    `const client = await connect(url)
    const consumer = (await client.consumer('${name}')).stopOnSignal({ timeoutMs: ${NEVER_MS} })
    const work = ({ payload }) => new Promise((resolve) => {
      // A signal listener does not keep the process alive.
      const waiting = setInterval(() => {}, 1000)
      const finish = () => setTimeout(() => resolve(clearInterval(waiting)), 50)
      for (const signal of ['SIGTERM', 'SIGINT']) process.once(signal, finish)
      console.log(String(payload))
    })
    ${consume}
    await client.close()`,
  )
  await once(worker.child.stdout, 'data')
  return worker
}

for (const [signal, consume] of [
  ['SIGTERM', 'await consumer.runRecords(work)'],
  ['SIGINT', 'for await (const [record] of consumer) { await work(record); record.ack() }'],
]) {
  test(`${signal} lets the current record finish, and leaves the others to the next consumer`, async () => {
    await queue(signal, ['a'])
    await client.append(signal, 'b')
    const worker = await startWorker(signal, consume)
    worker.child.kill(signal)
    assert.deepEqual(await worker.ended, { code: 0, signal: null, output: 'a\n' })
    const next = await client.consumer(signal)
    assert.deepEqual((await next.nextBatch({ timeoutMs })).records.map(callOf), ['b:1'])
    await next.stop()
  })
}

test('a second signal ends the process, and a stopped consumer leaves no listener', async () => {
  await queue('stuck', ['a'])
  const worker = await startWorker(
    'stuck',
    `await consumer.run(async ([record]) => { await work(record); console.log('stuck'); await new Promise(() => {}) })`,
  )
  worker.child.kill('SIGTERM')
  await once(worker.child.stdout, 'data')
  worker.child.kill('SIGTERM')
  assert.equal((await worker.ended).signal, 'SIGTERM')

  const before = process.listenerCount('SIGTERM')
  const consumer = (await client.consumer('stuck')).stopOnSignal().stopOnSignal()
  assert.equal(process.listenerCount('SIGTERM'), before + 1)
  assert.throws(() => consumer.stopOnSignal({ timeoutMs: -1 }), { name: 'InvalidArgumentError' })
  await Promise.all([once(consumer, 'closed'), consumer.stop()])
  assert.equal(process.listenerCount('SIGTERM'), before)
})

const acknowledged = (name) => until(async () => Number((await client.subscriptionLag(name)).records) === 0)

test('a signal that the process raises again ends it only after the running handler', async () => {
  await queue('raised', ['a'])
  const worker = await startWorker(
    'raised',
    `process.once('SIGTERM', () => process.kill(process.pid, 'SIGTERM'))
    setInterval(() => {}, 1000)
    await consumer.runRecords((record) => work(record).then(() => console.log('done')))`,
  )
  worker.child.kill('SIGTERM')
  assert.deepEqual(await worker.ended, { code: null, signal: 'SIGTERM', output: 'a\ndone\n' })
  await acknowledged('raised')
})

test('after a signal, a pipeline acknowledges its buffered records, and then the consumer stops', async () => {
  await queue('piped', ['a', 'b', 'c'])
  const worker = await startWorker(
    'piped',
    `const { Writable, promises } = require('node:stream')
    const alive = setInterval(() => {}, 1000)
    const closed = new Promise((resolve) => consumer.once('closed', resolve))
    let first
    const write = (record, _, done) => void (first ??= work(record)).then(() => record.ack()).then(done, done)
    await promises.pipeline(consumer.toReadable(), new Writable({ objectMode: true, write }))
    await closed
    clearInterval(alive)`,
  )
  worker.child.kill('SIGTERM')
  assert.deepEqual(await worker.ended, { code: 0, signal: null, output: 'a\n' })
  await acknowledged('piped')
})

for (const [name, end] of [
  ['exit', 'process.exit(1)'],
  ['rejection', "new Promise(() => Promise.reject(new Error('unhandled')))"],
]) {
  test(`a process that ends in a handler acknowledges finished records and returns started ones: ${name}`, async () => {
    await queue(name, ['a', 'b'])
    const { code } = await runScript(
      server.url,
      `const consumer = await (await connect(url)).consumer('${name}')
      await consumer.runRecords(({ payload }) => String(payload) === 'b' && ${end})`,
    )
    const next = await client.consumer(name)
    assert.deepEqual([code, (await next.nextBatch({ timeoutMs })).records.map(callOf)], [1, ['b:2']])
    await next.stop()
  })
}
