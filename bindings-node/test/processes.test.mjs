// Tests the client with several processes and operating system signals.
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { test } from 'node:test'

import { client, server, stored } from './queue.mjs'
import { runScript, startScript } from './script.mjs'
import { startServer } from './server.mjs'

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
    // A signal listener does not keep the process alive.
    const alive = setInterval(() => {}, 1000)
    // Listen before reporting readiness: without a listener the signal ends the process.
    const told = new Promise((resolve) => process.once('SIGUSR2', resolve))
    console.log('ready')
    await told
    clearInterval(alive)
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
  await client.createSubscription('waiting', 'waiting')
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
