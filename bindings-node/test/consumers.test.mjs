// Tests consumers: handlers, pausing and events.
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { after, before, test } from 'node:test'

import { connect } from '../dist/index.js'
import { HANG_MS, NEVER_MS } from './deadlines.mjs'
import { until } from './observe.mjs'
import { startServer } from './server.mjs'

let server
let client

before(async () => {
  server = await startServer()
  client = await connect(server.url)
})
after(async () => {
  await client?.close()
  await server?.stop()
})

/** A stream with a subscription of the same name, and these payloads, each with its number as key. */
async function filled(name, payloads, options = {}) {
  await client.createStream(name, { shardCount: options.shardCount ?? 1 })
  await client.createSubscription(name, name, { ackTimeoutSecs: options.ackTimeoutSecs ?? 600 })
  const producer = await client.producer(name, { batchMaxRecords: 1 })
  await producer.appendMany(
    payloads,
    payloads.map((_, index) => `key-${index}`),
  )
  await producer.close()
}

const textOf = ({ payload }) => payload.toString()

test('handlers get every batch, several at a time, and acknowledge by returning', async () => {
  await filled('handled', ['a', 'b', 'c', 'd', 'e', 'f'], { shardCount: 4 })
  const consumer = await client.consumer('handled', { signal: AbortSignal.timeout(HANG_MS) })
  const seen = []
  const last = new Map()
  let together = 0
  let most = 0
  const run = consumer.run(
    async (batch, { tries, signal }) => {
      together += 1
      most = Math.max(most, together)
      assert.deepEqual([tries, signal.aborted], [1, false])
      await until(() => most > 1)
      seen.push(...batch.records.map(textOf))
      const { shardId, batchId } = batch.ids.at(-1)
      last.set(shardId, batchId > (last.get(shardId) ?? 0n) ? batchId : last.get(shardId))
      together -= 1
      if (seen.length === 6) void consumer.stop()
    },
    { concurrency: 4 },
  )
  await run
  await consumer.stop()
  assert.deepEqual(seen.sort(), ['a', 'b', 'c', 'd', 'e', 'f'])
  assert.ok(most > 1 && most <= 4, `${most} at a time`)
  const { checkpoints } = await client.getSubscription('handled')
  const reached = new Map([...checkpoints].filter(([, batchId]) => batchId > 0n))
  assert.deepEqual(reached, last, 'all is acknowledged')
})

test('a throwing handler is retried, and then the run rejects with its exception as the cause', async () => {
  await filled('failing', ['a', 'b'])
  const consumer = await client.consumer('failing', { signal: AbortSignal.timeout(HANG_MS) })
  const tries = []
  const thrown = new TypeError('b is no number')
  const handler = (record, context) => {
    tries.push([textOf(record), context.tries])
    if (textOf(record) === 'b') throw thrown
  }
  const run = consumer.runRecords(handler, { retries: 2, retryBaseMs: 1, onError: 'stop' })
  await assert.rejects(run, (error) => {
    assert.equal(error.name, 'ClosedError')
    assert.match(error.message, /b is no number/)
    assert.equal(error.cause, thrown)
    return true
  })
  assert.deepEqual(tries, [
    ['a', 1],
    ['b', 1],
    ['b', 2],
    ['b', 3],
  ])
  assert.equal(consumer.state, 'closed')
  assert.equal(consumer.stats.handlerFailures, 3)
})

test('the application may decide about each failure', async () => {
  await filled('decided', ['again', 'pass', 'stop'])
  const consumer = await client.consumer('decided', { signal: AbortSignal.timeout(HANG_MS) })
  const failures = []
  const onFailure = async ({ error, batch, tries }) => {
    failures.push([error, batch.length, tries])
    if (error === 'again') return tries < 3 ? 1 : 'acknowledge'
    return error === 'pass' ? 'acknowledge' : 'stop'
  }
  const handler = (batch) => {
    throw textOf(batch.records[0])
  }
  await assert.rejects(consumer.run(handler, { onFailure }), { cause: 'stop' })
  assert.deepEqual(failures, [
    ['again', 1, 1],
    ['again', 1, 2],
    ['again', 1, 3],
    ['pass', 1, 1],
    ['stop', 1, 1],
  ])
  // The acknowledged batch is not redelivered; the one that stopped the consumer is.
  const next = await client.consumer('decided', { signal: AbortSignal.timeout(HANG_MS) })
  assert.equal(textOf((await next.nextBatch()).records[0]), 'stop')
  await next.stop()
})

test('a handler stops its consumer or closes the client without waiting for itself', async () => {
  await filled('leaving', ['a', 'b', 'c', 'd'])
  const handled = []
  for (const leave of ['stop', 'onFailure', 'close']) {
    const own = await connect(server.url)
    const consumer = await own.consumer('leaving')
    let report
    const stop = async () => {
      report = await consumer.stop({ timeoutMs: NEVER_MS })
      assert.equal(report.clean, false)
      return 'acknowledge'
    }
    const handler = async (record) => {
      handled.push(textOf(record))
      // Asynchronous work that a handler starts counts as part of it.
      await new Promise(setImmediate)
      if (leave === 'onFailure') throw new Error('on purpose')
      await (leave === 'close' ? own.close({ timeoutMs: NEVER_MS }) : stop())
    }
    await consumer.runRecords(handler, { onFailure: stop, stopTimeoutMs: NEVER_MS })
    assert.deepEqual([consumer.state, own.isClosed], ['closed', leave === 'close'])
    if (leave !== 'close') assert.deepEqual(report, { unsentAcks: 0, clean: true }, 'it is complete after the run')
    await own.close()
  }
  const next = await client.consumer('leaving', { signal: AbortSignal.timeout(HANG_MS) })
  const left = await next.nextBatch()
  assert.deepEqual([...handled, ...left.records.map(textOf)], ['a', 'b', 'c', 'd'])
  await next.stop()
})

test('a paused consumer delivers no batch until it resumes', async () => {
  await filled('paused', ['a', 'b'])
  const consumer = await client.consumer('paused', { signal: AbortSignal.timeout(HANG_MS) })
  const first = await consumer.nextBatch()
  assert.equal(first.length, 1)
  consumer.pause()
  await assert.rejects(consumer.nextBatch({ timeoutMs: 50 }), { name: 'TimeoutError' })
  const waiting = consumer.nextBatch()
  consumer.resume()
  assert.equal(textOf((await waiting).records[0]), 'b')
  await consumer.stop()
})

test('an aborted nextBatch loses no batch', async () => {
  await filled('given-up', [])
  const consumer = await client.consumer('given-up', { signal: AbortSignal.timeout(HANG_MS) })
  const abort = new AbortController()
  const waits = Array.from({ length: 20 }, () => consumer.nextBatch({ signal: abort.signal }))
  const appended = client.appendMany('given-up', ['x'])
  abort.abort()
  const outcomes = await Promise.allSettled(waits)
  await appended
  const got = outcomes.filter(({ status }) => status === 'fulfilled').length
  const left = got === 0 ? await consumer.nextBatch() : undefined
  assert.equal(got + (left?.length ?? 0), 1)
  await consumer.stop()
})

test('a consumer emits state and redelivery events', async () => {
  await filled('told', ['x'], { ackTimeoutSecs: 1 })
  const consumer = await client.consumer('told', { signal: AbortSignal.timeout(HANG_MS) })
  const states = []
  consumer.on('state', (state) => states.push(state))
  const redelivered = once(consumer, 'redelivered')
  assert.equal((await consumer.nextBatch()).isRedelivered, false)
  const again = await consumer.nextBatch()
  assert.equal(again.isRedelivered, true)
  again.records[0].ack()
  assert.deepEqual(await redelivered, [{ records: 1, acked: 0 }])
  assert.equal(consumer.state, 'connected')
  const closed = once(consumer, 'closed')
  await consumer.stop()
  assert.deepEqual(await closed, [{}])
  assert.deepEqual(states, ['closed'])
})

test('a deleted subscription ends its consumer with an error', async () => {
  await filled('deleted', [])
  const consumer = await client.consumer('deleted')
  const told = once(consumer, 'closed')
  const waiting = consumer.nextBatch()
  const [error] = await Promise.all([
    waiting.then(assert.fail, (error) => error),
    client.deleteSubscription('deleted', { force: true }),
  ])
  assert.ok(['not_found', 'failed_precondition'].includes(error.kind), error.message)
  assert.equal((await told)[0].error.kind, error.kind)
})
