// Tests opening and closing: repeated, late, failed, and at process exit.
import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { createServer } from 'node:net'
import { after, before, test } from 'node:test'
import { Worker } from 'node:worker_threads'

import { connect } from '../dist/index.js'
import { HANG_MS, NEVER_MS } from './deadlines.mjs'
import { entry, runScript } from './script.mjs'
import { startServer } from './server.mjs'

let server

before(async () => {
  server = await startServer()
})
after(() => server?.stop())

const script = (body) => runScript(server.url, body)

test('close is idempotent and later calls fail with a closed error', async () => {
  const client = await connect(server.url)
  await client.createStream('closing')
  await client.createSubscription('closing', 'closing')
  const producer = await client.producer('closing')
  const consumer = await client.consumer('closing')
  const waiting = consumer.nextBatch()
  const report = await producer.close()
  assert.deepEqual(await producer.close(), report)
  await assert.rejects(producer.append('late'), { name: 'ClosedError', kind: 'closed' })
  await assert.rejects(producer.appendMany(['late']), { kind: 'closed' })
  const other = await client.producer('closing')
  await client.close()
  await client.close()
  assert.equal(await waiting, null, 'a waiting consumer ends with its client')
  await assert.rejects(other.append('late'), { kind: 'closed' })
  await assert.rejects(client.listStreams(), { kind: 'closed' })
  await assert.rejects(client.producer('closing'), { kind: 'closed' })
  await assert.rejects(client.consumer('closing'), { kind: 'closed' })
})

test('records appended before close are stored', async () => {
  const client = await connect(server.url)
  await client.createStream('before-close')
  const producer = await client.producer('before-close', { batchMaxAgeMs: NEVER_MS })
  const append = producer.append('last')
  const report = await producer.close()
  assert.deepEqual(report, { acknowledged: 1, failed: 0, unresolved: 0 })
  assert.equal(typeof (await append).batchId, 'bigint')
  await client.close()
})

test('connecting can be aborted', async () => {
  const silent = createServer()
  await new Promise((resolve) => silent.listen(0, '127.0.0.1', resolve))
  const sockets = []
  silent.on('connection', (socket) => sockets.push(socket))
  const url = `hstream://127.0.0.1:${silent.address().port}`
  const abort = new AbortController()
  const attempt = connect(url, { connectTimeoutMs: NEVER_MS, signal: abort.signal })
  abort.abort()
  await assert.rejects(attempt, { name: 'CancelledError' })
  await assert.rejects(connect(url, { signal: AbortSignal.abort() }), { name: 'CancelledError' })
  for (const socket of sockets) socket.destroy()
  silent.close()
})

test('an invalid url is an InvalidArgumentError that says how to correct it', async () => {
  await assert.rejects(connect('ftp://example'), {
    name: 'InvalidArgumentError',
    message:
      'parse url "ftp://example": invalid argument: "ftp" is not a known scheme; use hstream, hstreams, http or https',
  })
  await assert.rejects(connect(''), {
    name: 'InvalidArgumentError',
    message: 'parse url "": invalid argument: it has no scheme; write hstream://host:6570, or hstreams:// for TLS',
  })
})

test('a process ends by itself with a client closed or just left', async () => {
  const body = `const client = await connect(url, { totalTimeoutMs: ${NEVER_MS} }); await client.echo('x');`
  for (const end of [`await client.close({ timeoutMs: ${NEVER_MS} })`, '']) {
    const { code, output } = await script(`${body} ${end}`)
    assert.equal(code, 0, output)
  }
})

test('process.exit with appends and a consumer in flight is clean', async () => {
  const { code, signal, output } = await script(`
    const client = await connect(url);
    const name = 'exit-' + process.pid;
    await client.createStream(name);
    await client.createSubscription(name, name);
    const producer = await client.producer(name, { batchMaxAgeMs: 1 });
    const consumer = await client.consumer(name);
    consumer.nextBatch().catch(() => {});
    const first = producer.append('x');
    for (let n = 0; n < 20000; n++) producer.append('x'.repeat(100)).catch(() => {});
    await first;
    process.exit(7);`)
  assert.deepEqual([code, signal], [7, null], output)
})

test('when the server dies every promise settles and closing does not wait for its timeout', async () => {
  const doomed = await startServer()
  try {
    // The short deadlines are for the dead server; a live one may take longer.
    const patient = await connect(doomed.url)
    await patient.createStream('doomed')
    await patient.createSubscription('doomed', 'doomed')
    const client = await connect(doomed.url)
    const consumer = await client.consumer('doomed')
    const waiting = consumer.nextBatch()
    const options = { batchMaxAgeMs: 1, deliveryTimeoutMs: 1_500, flowControlRecords: 1_500 }
    const producer = await client.producer('doomed', options)
    const before = await patient.producer('doomed')
    await before.append('before')
    assert.equal((await waiting).length, 1)
    await patient.close()
    await doomed.stop()
    const late = consumer.nextBatch()
    const results = await Promise.allSettled(Array.from({ length: 3_000 }, () => producer.append('after')))
    for (const { status, reason } of results) {
      assert.equal(status, 'rejected')
      assert.ok(['timeout', 'unavailable', 'outcome_unknown'].includes(reason.kind), reason.message)
    }
    assert.deepEqual(await producer.close({ timeoutMs: NEVER_MS }), { acknowledged: 0, failed: 3_000, unresolved: 0 })
    assert.equal((await consumer.stop({ timeoutMs: NEVER_MS })).unsentAcks, 0)
    assert.equal(await late, null)
    await client.close({ timeoutMs: NEVER_MS })
  } finally {
    await doomed.stop()
  }
})

test('worker threads have clients of their own and may be terminated', async () => {
  const source = `const { parentPort, workerData } = require('node:worker_threads');
    const { connect } = require(workerData.entry);
    (async () => {
      const client = await connect(workerData.url);
      parentPort.postMessage(await client.echo('from a worker'));
      const stream = 'worker-' + workerData.number;
      await client.createStream(stream);
      const producer = await client.producer(stream, { batchMaxAgeMs: 1 });
      for (;;) await producer.append('x');
    })()`
  const client = await connect(server.url)
  for (let number = 0; number < 3; number += 1) {
    const worker = new Worker(source, { eval: true, workerData: { entry, url: server.url, number } })
    const answer = await new Promise((resolve, reject) => worker.once('message', resolve).once('error', reject))
    assert.equal(answer, 'from a worker')
    await worker.terminate()
  }
  assert.equal(await client.echo('still here'), 'still here')
  await client.close()
})

test('successive worker threads can load the package if the main thread never does', () => {
  const worker = `const { parentPort, workerData } = require('node:worker_threads');
    require(workerData.entry).connect(workerData.url).then(async (client) => {
      parentPort.postMessage(await client.echo('from a worker'));
      await client.close();
    })`
  const main = `const { Worker } = require('node:worker_threads');
    const workerData = ${JSON.stringify({ entry, url: server.url })};
    const start = () => new Worker(${JSON.stringify(worker)}, { eval: true, workerData }).on('message', console.log);
    start().on('exit', () => start().on('exit', start))`
  const { status, signal, stdout } = spawnSync(process.execPath, ['-e', main], { encoding: 'utf8', timeout: HANG_MS })
  assert.deepEqual({ status, signal, stdout }, { status: 0, signal: null, stdout: 'from a worker\n'.repeat(3) })
})

test('the records of a consumer whose worker thread is terminated go to others at once', async () => {
  const client = await connect(server.url)
  await client.createStream('terminated')
  await client.createSubscription('terminated', 'terminated', { ackTimeoutSecs: 600 })
  const producer = await client.producer('terminated', { batchMaxAgeMs: 1 })
  await producer.append('x')
  const source = `const { parentPort, workerData } = require('node:worker_threads');
    const { connect } = require(workerData.entry);
    (async () => {
      const client = await connect(workerData.url);
      const consumer = await client.consumer('terminated');
      const batch = await consumer.nextBatch();
      // Nothing aborts it: it ends with the worker.
      const waiting = consumer.nextBatch({ signal: new AbortController().signal });
      parentPort.postMessage(batch.length);
      await waiting;
    })()`
  const worker = new Worker(source, { eval: true, workerData: { entry, url: server.url } })
  const received = await new Promise((resolve, reject) => worker.once('message', resolve).once('error', reject))
  assert.equal(received, 1)
  await worker.terminate()
  const consumer = await client.consumer('terminated', { signal: AbortSignal.timeout(HANG_MS) })
  const batch = await consumer.nextBatch()
  assert.equal(batch?.length, 1)
  await client.close()
})

test('a batch that is kept does not keep its consumer attached', async () => {
  const { code, output } = await script(`
    require('node:v8').setFlagsFromString('--expose-gc')
    const collect = require('node:vm').runInNewContext('gc')
    const client = await connect(url)
    await client.createStream('kept')
    await client.createSubscription('kept', 'kept')
    const producer = await client.producer('kept')
    await producer.append('x')
    const first = async () => (await client.consumer('kept')).nextBatch()
    const batch = await first()
    while ((await client.listConsumers('kept')).length > 0) {
      collect()
    }
    let error
    try { batch.ack() } catch (thrown) { error = thrown }
    console.log(batch.length, error.name)
    await client.close()`)
  assert.equal(output, '1 ClosedError\n')
  assert.equal(code, 0)
})
