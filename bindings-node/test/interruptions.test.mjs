// Tests handlers during a seek, a restart of the server, a lapse of the lease and at their time limit.
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { test } from 'node:test'

import { connect } from '../dist/index.js'
import { startServer } from '../dist/testing.js'
import { HANG_MS } from './deadlines.mjs'
import { logged, until } from './observe.mjs'
import { client, queue } from './queue.mjs'
import { serverBinary } from './server.mjs'

const texts = (count) => Array.from({ length: count }, (_, index) => String(index))

/** Waits for the signal, notes its reason and throws it. */
async function follow(signal, reasons) {
  await once(signal, 'abort')
  reasons.push(signal.reason)
  throw signal.reason
}

for (const [to, after] of [
  ['latest', []],
  ['earliest', texts(100)],
]) {
  test(`a forced seek to ${to} interrupts the handler and drops the prefetched records`, async (t) => {
    const lines = logged(t, { level: 'error' })
    await queue(to, texts(100))
    const consumer = await client.consumer(to)
    const [calls, reasons] = [[], []]
    const handler = ({ payload }, { signal }) => {
      if (calls.push(signal.aborted ? 'aborted' : String(payload)) === 6) return follow(signal, reasons)
    }
    const run = consumer.runRecords(handler, { onError: 'stop' })
    await until(() => calls.length === 6)
    await client.seekSubscription(to, to, { force: true })
    await client.append(to, 'new')
    await until(() => calls.includes('new'))
    await Promise.all([consumer.stop(), run])
    assert.deepEqual(calls, [...texts(6), ...after, 'new'])
    assert.match(String(reasons), /^AbortError: .*subscription was moved/)
    assert.deepEqual([lines, consumer.stats.handlerFailures], [[], 0])
  })
}

/** Starts a server of its own with the subscription `jobs`, which has one batch of these payloads. */
async function ownQueue(t, payloads, options) {
  logged(t)
  const server = await startServer({ binary: serverBinary() })
  const own = await connect(server.url)
  t.after(() => own.close().finally(() => server.stop()))
  await own.createStream('jobs')
  await own.createSubscription('jobs', 'jobs', options)
  await own.appendMany('jobs', payloads)
  return { server, own }
}

for (const [strictOrder, options] of [
  [false, {}],
  [true, { concurrency: 4 }],
]) {
  test(`a restart of the server repeats no record: ${JSON.stringify({ strictOrder, ...options })}`, async (t) => {
    const { server, own } = await ownQueue(t, texts(100), { strictOrder })
    const consumer = await own.consumer('jobs', { leaseMs: HANG_MS })
    const calls = []
    let restarted
    const handler = async ({ payload }) => {
      if (calls.push(String(payload)) === 10) restarted = Promise.all([server.restart(), once(consumer, 'connected')])
      await restarted
    }
    const run = consumer.runRecords(handler, options)
    await until(() => calls.length >= 100)
    await own.append('jobs', 'last')
    await until(() => calls.includes('last'))
    await Promise.all([consumer.stop(), run])
    assert.deepEqual(calls, [...texts(100), 'last'])
  })
}

test('a lapsed lease interrupts the handler under strict order', async (t) => {
  const { server, own } = await ownQueue(t, ['a', 'b'], { strictOrder: true, ackTimeoutSecs: 1 })
  const consumer = await own.consumer('jobs', { leaseMs: 2000 })
  const [calls, reasons] = [[], []]
  const handler = ({ payload }, { signal }) => calls.push(String(payload)) === 1 && follow(signal, reasons)
  const run = consumer.runRecords(handler, { onError: 'stop' })
  await until(() => calls.length === 1)
  await server.pause()
  await until(() => reasons.length === 1)
  await server.resume()
  await until(() => calls.includes('b'))
  await Promise.all([consumer.stop(), run])
  assert.deepEqual(calls, ['a', 'a', 'b'])
  assert.match(String(reasons), /^AbortError: .*lost its lease/)
})

for (const limit of ['maxAckExtensionMs', 'callTimeoutMs']) {
  test(`${limit} is a TimeoutError in the signal, the failure event and the run`, async () => {
    await queue(limit, ['a'])
    const consumer = await client.consumer(limit)
    const [errors, reasons] = [[], []]
    consumer.on('failure', ({ error }) => errors.push(error))
    const handler = (_, context) => follow({ ...context }.signal, reasons)
    const { cause } = await consumer.runRecords(handler, { [limit]: 50, onError: 'stop' }).catch((error) => error)
    assert.deepEqual(reasons.map(String), [`TimeoutError: the handler has exceeded ${limit}`])
    assert.deepEqual([cause.kind, errors], ['timeout', [cause]])
    assert.match(cause.message, new RegExp(`exceeded ${limit} `))
  })
}

test('a signal that is first used after the time limit is aborted', async (t) => {
  logged(t)
  await queue('late', ['a'])
  const consumer = await client.consumer('late')
  let kept
  const handler = (_, context) => new Promise((end) => (kept = { context, end }))
  const run = consumer.runRecords(handler, { callTimeoutMs: 50 })
  await once(consumer, 'failure')
  const { runningHandlers, overdueHandlers } = consumer.stats
  assert.deepEqual([kept.context.signal.aborted, runningHandlers, overdueHandlers], [true, 1, 1])
  kept.end()
  await until(() => consumer.stats.runningHandlers === 0)
  await Promise.all([consumer.stop(), run])
})
