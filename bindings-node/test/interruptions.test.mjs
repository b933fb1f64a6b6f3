// Tests handlers during a seek, a restart of the server, a lapse of the lease and at their time limit.
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { test } from 'node:test'

import { connect } from '../dist/index.js'
import { startServer } from '../dist/testing.js'
import { HANG_MS } from './deadlines.mjs'
import { logged, until } from './observe.mjs'
import { client, queue, rejected } from './queue.mjs'
import { serverBinary } from './server.mjs'

const texts = (count) => Array.from({ length: count }, (_, index) => String(index))
const callOf = ({ payload, deliveryCount }) => `${payload}:${deliveryCount}`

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
  await own.createSubscription('jobs', 'jobs', { offset: 'earliest', ...options })
  await own.appendMany('jobs', payloads)
  return { server, own }
}

for (const [strictOrder, options] of [
  [false, {}],
  [true, { concurrency: 4, ordered: false }],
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

test('at its time limit a handler is signalled and logged, and its attempt fails', async (t) => {
  const lines = logged(t, { level: 'error' })
  await queue('hung', texts(5), { backoffBaseMs: 1000, maxDeliveries: 2 })
  const consumer = await client.consumer('hung')
  const [calls, reasons] = [[], []]
  const handler = (record, { signal }) => {
    calls.push(signal.aborted ? 'aborted' : callOf(record))
    if (String(record.payload) === '0') return follow(signal, reasons)
  }
  const run = consumer.runRecords(handler, { concurrency: 4, maxAckExtensionMs: 1000, retries: 3, onError: 'nack' })
  assert.equal((await rejected('hung', 1))[0][0], '0')
  await until(() => lines.length >= 2)
  await Promise.all([consumer.stop(), run])
  assert.deepEqual(calls, ['0:1', '1:1', '2:1', '3:1', '4:1', '0:2'])
  assert.deepEqual(reasons.map(String), Array(2).fill('TimeoutError: the handler has exceeded maxAckExtensionMs'))
  assert.deepEqual([lines.length, consumer.stats.handlerFailures], [2, 2])
  for (const line of lines) assert.match(line, /^error .*record \d+-\d+-0 exceeded \w+ \(1000\)/)
})

test('a handler that ignores its time limit holds back no other record, and its record does not run twice', async (t) => {
  logged(t)
  await queue('deaf', ['a', 'b'], { backoffBaseMs: 100 })
  const consumer = await client.consumer('deaf')
  const calls = []
  let release
  const handler = ({ payload }) => calls.push(String(payload)) === 1 && new Promise((resolve) => (release = resolve))
  const run = consumer.runRecords(handler, { maxAckExtensionMs: 2000, onError: 'nack' })
  const [{ error }] = await once(consumer, 'failure')
  assert.match(String(error), /^TimeoutError: an earlier call for record \d+-\d+-0 .* is still running/)
  assert.deepEqual(calls, ['a', 'b'])
  release()
  await until(() => calls.length === 3)
  await client.append('deaf', 'marker')
  await until(() => calls.includes('marker'))
  await Promise.all([consumer.stop(), run])
  assert.deepEqual(calls, ['a', 'b', 'a', 'marker'])
})

test('the report of a stop counts the handlers that did not finish', async (t) => {
  logged(t)
  await queue('unfinished', ['a'])
  const consumer = await client.consumer('unfinished')
  const calls = []
  const run = consumer.runRecords((record) => new Promise(() => calls.push(record)))
  await until(() => calls.length === 1)
  assert.throws(() => calls[0].postpone('5'), { name: 'InvalidArgumentError', message: /milliseconds, not string/ })
  assert.equal((await consumer.stop({ timeoutMs: 500 })).unfinishedHandlers, 1)
  await run
})
