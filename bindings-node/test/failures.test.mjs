// Tests how failures of handlers are reported, the logger, pausing and the context of handlers.
import assert from 'node:assert/strict'
import { AsyncLocalStorage } from 'node:async_hooks'
import { test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'

import { connect, setLogger } from '../dist/index.js'
import { NEVER_MS } from './deadlines.mjs'
import { block, logged, until } from './observe.mjs'
import { client, queue, server } from './queue.mjs'
import { entry, runScript } from './script.mjs'

test('an exception goes to stderr once, with its stack and its cause', async () => {
  await queue('visible', ['bad', 'last'])
  const { code, output } = await runScript(
    server.url,
    `const client = await connect(url)
    const consumer = await client.consumer('visible')
    await consumer.runRecords(function billCustomer({ payload }) {
      if (String(payload) === 'bad') throw new TypeError('no customer', { cause: new Error('no row') })
      return consumer.stop()
    }, { onError: 'skip' })
    await client.close()`,
  )
  assert.equal(code, 0)
  assert.match(
    output,
    /^hstreamdb error: the handler of subscription "visible" failed on record \d+-\d+-0 \(attempt 1\)/,
  )
  assert.match(output, /TypeError: no customer\n +at billCustomer [^]*\[cause\]: Error: no row/)
  assert.equal(output.match(/^hstreamdb /gm).length, 1, output)
})

test('a failure listener replaces the log line, unless it throws', async (t) => {
  const lines = logged(t)
  await queue('heard', ['a', 'b'])
  const consumer = await client.consumer('heard')
  const heard = []
  consumer.on('failure', ({ error, batch, tries }) => {
    heard.push([error.message, batch.length, tries])
    if (tries === 2) throw new Error('from the listener')
  })
  const handler = (_, { tries }) => (tries < 3 ? Promise.reject(new Error(`try ${tries}`)) : consumer.stop())
  await consumer.run(handler, { retries: 2, retryBaseMs: 1 })
  assert.deepEqual(heard, [
    ['try 1', 2, 1],
    ['try 2', 2, 2],
  ])
  assert.equal(lines.length, 2)
  assert.match(lines[0], /^error the handler .* 2 records from \S+ \(attempt 1, try 2\): Error: try 2/)
  assert.match(lines[1], /^error a failure listener .*from the listener/)
})

test('an onFailure that only logs keeps the retries, and its own exception is logged', async (t) => {
  const lines = logged(t)
  await queue('observed', ['a', 'b'])
  const consumer = await client.consumer('observed')
  consumer.on('failure', () => undefined)
  const seen = []
  const onFailure = ({ error, tries }) => {
    seen.push(`${error.payload}${tries}`)
    if (error.payload === 'b') throw new Error('the retry stream is missing')
    return [undefined, console, 'retry'][tries - 1]
  }
  // `String` cannot convert such an object.
  const handler = ({ payload }) => Promise.reject(Object.assign(Object.create(null), { payload: String(payload) }))
  const run = consumer.runRecords(handler, { retries: 2, retryBaseMs: 1, onError: 'acknowledge', onFailure })
  await assert.rejects(run, { name: 'ClosedError' })
  assert.deepEqual(seen, ['a1', 'a2', 'a3', 'b1'])
  assert.equal(lines.length, 2)
  assert.match(lines[0], /returned "retry", not one of skip/)
  assert.match(lines[1], /^error onFailure of subscription "observed" failed .*the retry stream is missing\n +at /)
})

test('a handler that follows its signal is not reported', async (t) => {
  const lines = logged(t)
  await queue('aborted', ['a'])
  const consumer = await client.consumer('aborted')
  await consumer.run((_, { signal }) => consumer.stop().then(() => sleep(NEVER_MS, undefined, { signal })))
  assert.deepEqual(lines, [])
})

test("the core's lines reach the logger from its level up", async (t) => {
  for (const level of ['warn', 'debug']) {
    await queue(level)
    const lines = logged(t, { level })
    const own = await connect(server.url)
    // The stream exists with another retention.
    await own.createStream(level, { backlogDurationSecs: 60 })
    await until(() => lines.some((line) => /^warn .*instead of 60/.test(line)))
    // A consumer's events are debug lines.
    await own.consumer(level)
    await until(() => level === 'warn' || lines.some((line) => line.startsWith('debug')))
    await own.close()
    assert.equal(
      lines.some((line) => !line.startsWith('warn')),
      level === 'debug',
      lines.join('\n'),
    )
  }
  assert.throws(() => setLogger({ error() {} }), { name: 'InvalidArgumentError', message: /lacks debug/ })
  assert.throws(() => setLogger(console, { level: 'loud' }), { name: 'InvalidArgumentError' })
})

test("a worker's lines go to the logger of the main thread, and survive its exception", async () => {
  await client.createStream('threads')
  const worker = `require(${JSON.stringify(entry)}).connect(${JSON.stringify(server.url)}).then(async (client) => {
    setInterval(() => undefined, 1000)
    await client.createStream('threads', { backlogDurationSecs: 60 })
  })`
  const { code, output } = await runScript(
    server.url,
    `const warn = () => {
      void worker.terminate()
      throw new Error('the disk is full')
    }
    setLogger({ ...console, warn })
    const worker = new (require('node:worker_threads').Worker)(${JSON.stringify(worker)}, { eval: true })`,
  )
  assert.equal(code, 0, output)
  assert.match(output, /^hstreamdb warn: .*instead of 60.*\nhstreamdb error: the logger failed: Error: the disk/)
})

test('pause takes effect before the next record, the next retry, and a call that is already queued', async (t) => {
  logged(t)
  await queue('pausing', ['a', 'b', 'c', 'd'])
  const consumer = await client.consumer('pausing')
  const calls = []
  const pause = () => {
    consumer.pause()
    void sleep(100).then(() => {
      calls.push(`paused: ${consumer.isPaused}`)
      consumer.resume()
    })
  }
  const handler = ({ payload }, { tries }) => {
    const call = `${payload}${tries}`
    calls.push(call)
    if (call === 'd1') return consumer.stop()
    if (call === 'c1') {
      // The next call must wait for the event loop, where the pause overtakes it.
      queueMicrotask(pause)
      return block(10)
    }
    if (tries === 1) pause()
    if (call === 'b1') throw new Error('on purpose')
  }
  await consumer.runRecords(handler, { retries: 1, retryBaseMs: 1 })
  assert.deepEqual(calls, ['a1', 'paused: true', 'b1', 'paused: true', 'b2', 'c1', 'paused: true', 'd1'])
  assert.equal(consumer.isPaused, false)
})

test('handlers and onFailure see the AsyncLocalStorage of run, and not the changes of earlier calls', async (t) => {
  logged(t)
  await queue('stored', ['a', 'b', 'c'])
  const consumer = await client.consumer('stored')
  const storage = new AsyncLocalStorage()
  const seen = []
  const handler = async ({ payload }) => {
    seen.push(storage.getStore())
    if (String(payload) === 'a') return storage.enterWith('changed')
    await sleep(1)
    if (String(payload) === 'b') throw new Error('on purpose')
    await consumer.stop()
  }
  const onFailure = () => void seen.push(storage.getStore())
  await storage.run('tenant', () => consumer.runRecords(handler, { onFailure }))
  assert.deepEqual(seen, ['tenant', 'tenant', 'tenant', 'tenant'])
})

test('a call ends with all promises in its result, and fails with the first of them', async (t) => {
  logged(t)
  const results = [
    (all) => all,
    async (all) => new Set(all),
    (all) => ({ all }),
    (all) => [Promise.resolve(new Map(all.entries()))],
  ]
  for (const [index, resultOf] of results.entries()) {
    await queue(`returned-${index}`, ['bad', 'slow'])
    const events = []
    const work = async ({ payload }, { tries }) => {
      if (String(payload) === 'slow') await sleep(10)
      else if (tries === 1) throw new Error('on purpose')
      events.push(`${payload}${tries}`)
      if (events.length === 3) await consumer.stop()
    }
    const consumer = await client.consumer(`returned-${index}`)
    const handler = ({ records }, context) => resultOf(records.map((record) => work(record, context)))
    await consumer.run(handler, { retries: 1, retryBaseMs: 0 })
    assert.deepEqual(events, ['slow1', 'bad2', 'slow2'])
  }
})
