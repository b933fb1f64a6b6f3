// Tests the client with web servers, several processes, operating system signals and long runs.
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { after, before, test } from 'node:test'

import express from 'express'
import fastify from 'fastify'

import { connect } from '../dist/index.js'
import { runScript, startScript } from './script.mjs'
import { startServer } from './server.mjs'

const LONG = 20_000
// Node's default accept queue holds 511 connections. The kernel can reset those that overflow it.
const LISTENER = { host: '127.0.0.1', port: 0, backlog: 2_000 }
const { HSTREAM_TEST_ALL, HSTREAM_TEST_FULL } = process.env
const CYCLES = HSTREAM_TEST_FULL ? 100_000 : HSTREAM_TEST_ALL ? 5_000 : 200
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

/** Payloads of a stream as text. */
async function stored(stream) {
  const payloads = []
  for await (const batch of await client.streamReader(stream, { until: 'latest' })) {
    payloads.push(...batch.records.map(({ payload }) => payload.toString()))
  }
  return payloads
}

/** Sends 1,000 requests at a time; each has to be answered with the id of its own record. */
async function storm(url, stream) {
  const ids = await Promise.all(
    Array.from({ length: 1_000 }, async (_, number) => {
      const answer = await fetch(url, { method: 'POST', headers: { 'content-type': 'text/plain' }, body: `${number}` })
      assert.equal(answer.status, 201)
      return answer.text()
    }),
  )
  assert.equal(new Set(ids).size, 1_000)
  const numbers = (await stored(stream)).map(Number).sort((a, b) => a - b)
  assert.deepEqual(
    numbers,
    Array.from({ length: 1_000 }, (_, number) => number),
  )
}

test('handlers of Express await appends in a thousand parallel requests', async () => {
  await client.createStream('express')
  const producer = await client.producer('express')
  const app = express()
  app.post('/', express.text(), async (request, response) => {
    response.status(201).send(String(await producer.append(request.body)))
  })
  const listener = app.listen(LISTENER)
  await once(listener, 'listening')
  try {
    await storm(`http://127.0.0.1:${listener.address().port}`, 'express')
  } finally {
    listener.close()
    listener.closeAllConnections()
    await producer.close()
  }
})

test('handlers of Fastify await appends in a thousand parallel requests', async () => {
  await client.createStream('fastify')
  const producer = await client.producer('fastify')
  const app = fastify({ forceCloseConnections: true })
  app.post('/', async (request, reply) => reply.code(201).send(String(await producer.append(request.body))))
  try {
    await storm(await app.listen({ ...LISTENER }), 'fastify')
  } finally {
    await app.close()
    await producer.close()
  }
})

test('processes of a cluster have clients of their own', async () => {
  await client.createStream('cluster')
  const { code, output } = await runScript(
    server.url,
    `const cluster = require('node:cluster')
    if (cluster.isPrimary) {
      const client = await connect(url)
      cluster.setupPrimary({ exec: process.execPath, args: [], execArgv: [] })
      const source = process.execArgv.at(-1)
      cluster.setupPrimary({ exec: __filename, execArgv: ['-e', source] })
      const workers = [1, 2, 3].map(() => cluster.fork())
      const codes = await Promise.all(workers.map((worker) => new Promise((done) => worker.on('exit', done))))
      await client.append('cluster', 'primary')
      await client.close()
      console.log(codes.join())
    } else {
      const client = await connect(url)
      await client.append('cluster', 'worker')
      await client.close()
      cluster.worker.disconnect()
    }`,
  )
  assert.deepEqual([code, output], [0, '0,0,0\n'])
  assert.deepEqual((await stored('cluster')).sort(), ['primary', 'worker', 'worker', 'worker'])
})

test('a killed process loses nothing that was acknowledged', async () => {
  await client.createStream('killed')
  const { child, ended, output } = startScript(
    server.url,
    `const client = await connect(url)
    const producer = await client.producer('killed')
    const { writeSync } = require('node:fs')
    for (let number = 0; ; number += 1) {
      void producer.append(String(number)).then(() => writeSync(1, number + '\\n'))
      if (number % 100 === 0) await new Promise(setImmediate)
    }`,
  )
  while (output().length < 10_000) await once(child.stdout, 'data')
  child.kill('SIGTERM')
  const { signal } = await ended
  assert.equal(signal, 'SIGTERM')
  const acknowledged = output().split('\n').slice(0, -1)
  const there = new Set(await stored('killed'))
  assert.ok(acknowledged.length > 1_000)
  assert.deepEqual(
    acknowledged.filter((number) => !there.has(number)),
    [],
  )
})

test('a process that closes its client on SIGTERM loses nothing at all', async () => {
  await client.createStream('closed')
  const { child, ended, output } = startScript(
    server.url,
    `const client = await connect(url)
    const producer = await client.producer('closed')
    let appended = 0
    let stopped = false
    process.once('SIGTERM', async () => {
      stopped = true
      const { acknowledged, failed, unresolved } = await producer.close()
      await client.close()
      console.log('end', appended, acknowledged, failed, unresolved)
    })
    console.log('begun')
    while (!stopped) {
      producer.append('x').catch((error) => console.error(error))
      appended += 1
      if (appended % 100 === 0) await new Promise(setImmediate)
    }`,
  )
  while (!output().includes('begun')) await once(child.stdout, 'data')
  child.kill('SIGTERM')
  const { code, output: all } = await ended
  const [, appended, acknowledged, failed, unresolved] = /end (\d+) (\d+) (\d+) (\d+)/.exec(all).map(Number)
  assert.deepEqual([code, acknowledged, failed, unresolved], [0, appended, 0, 0], all)
  assert.equal((await stored('closed')).length, appended)
})

test('no rejection goes unhandled when the application handles its own', async () => {
  const doomed = await startServer()
  const { child, ended, output } = startScript(
    doomed.url,
    `process.on('unhandledRejection', (error) => { console.log('unhandled', error); process.exit(3) })
    // The outage causes warnings.
    setLogger(console, { level: 'error' })
    const client = await connect(url)
    await client.createStream('s')
    await client.createSubscription('s', 's')
    const producer = await client.producer('s', { deliveryTimeoutMs: 500, flowControlRecords: 100 })
    const consuming = new AbortController()
    const consumer = await client.consumer('s', { signal: consuming.signal })
    const failed = []
    const watch = (promise) => promise.catch((error) => failed.push(error.kind))
    // Watch it immediately: on a busy machine its signal fires before the server has exited.
    watch(consumer.run(() => Promise.reject(new Error('no')), { signal: AbortSignal.timeout(300) }))
    const reader = await client.streamReader('s')
    process.stdin.resume()
    // Listen before reporting readiness: without a listener the signal ends the process.
    const told = new Promise((resolve) => process.once('SIGUSR2', resolve))
    console.log('ready')
    await told
    consuming.abort()
    watch(reader.nextBatch({ timeoutMs: 200 }))
    for (let number = 0; number < 500; number += 1) watch(producer.append('x'))
    producer.tryAppend('x')?.catch(() => {})
    watch(producer.flush())
    watch(client.listStreams({ timeoutMs: 500 }))
    await watch(producer.close({ timeoutMs: 1_000 }))
    await watch(client.close({ timeoutMs: 1_000 }))
    console.log('failed', failed.length > 500)`,
  )
  while (!output().includes('ready')) await once(child.stdout, 'data')
  await doomed.stop()
  child.kill('SIGUSR2')
  const { code, output: all } = await ended
  assert.deepEqual([code, all], [0, 'ready\nfailed true\n'])
})

test('unref lets a process exit with pending calls', async () => {
  await client.createStream('waiting')
  await client.createSubscription('waiting', 'waiting', { offset: 'earliest' })
  const left = await runScript(
    server.url,
    `const client = (await connect(url)).unref()
    const reader = await client.streamReader('waiting')
    void reader.nextBatch()
    console.log('left')`,
  )
  // Opening the reader did not keep the process alive either, so it may have exited earlier.
  assert.equal(left.code, 0, left.output)
  const waiting = startScript(
    server.url,
    `const client = (await connect(url)).unref().ref()
    const consumer = await client.consumer('waiting')
    const next = consumer.nextBatch()
    console.log('waits')
    console.log((await next).length)`,
  )
  while (!waiting.output().includes('waits')) await once(waiting.child.stdout, 'data')
  await client.append('waiting', 'x')
  assert.deepEqual(await waiting.ended, { code: 0, signal: null, output: 'waits\n1\n' })
})

test('repeated connect, append and close cycles leak no memory', { timeout: 3_600_000 }, async () => {
  await client.createStream('cycles')
  const { code, output } = await runScript(
    server.url,
    `const used = () => { gc(); gc(); const { rss, heapUsed } = process.memoryUsage(); return [heapUsed, rss] }
    const cycle = async () => {
      const client = await connect(url)
      const producer = await client.producer('cycles')
      await producer.append('x')
      await producer.close()
      await client.close()
    }
    // The allocator retains freed memory for a while, so the minimum of many samples counts.
    const samples = []
    for (let number = 0; number < ${CYCLES}; number += 1) {
      await cycle()
      if (number % ${CYCLES / 20} === 0) samples.push(used())
    }
    const least = (some) => [0, 1].map((index) => Math.min(...some.map((sample) => sample[index])))
    const [before, after] = [least(samples.slice(4, 12)), least(samples.slice(12))]
    console.log(...after.map((bytes, index) => (bytes - before[index]) / 2 ** 20))`,
    { args: ['--expose-gc'], timeout: Math.max(LONG, CYCLES * 20) },
  )
  assert.equal(code, 0, output)
  const [heap, all] = output.split(' ').map(Number)
  assert.ok(heap < 2 && all < 32, `after ${CYCLES} cycles ${heap} MiB more of heap, ${all} MiB altogether`)
})
