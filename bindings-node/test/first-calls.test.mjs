// Tests the calls of a first program: typed values, execute, misfits among merged calls, and the log of a failure.
import assert from 'node:assert/strict'
import { pipeline } from 'node:stream/promises'
import { after, before, test } from 'node:test'

import { z } from 'zod'

import { Decimal, connect } from '../dist/index.js'
import { startServer, testRecord } from '../dist/testing.js'
import { HANG_MS } from './deadlines.mjs'
import { logged } from './observe.mjs'
import { serverBinary } from './server.mjs'

let server
let client

before(async () => {
  server = await startServer({ binary: serverBinary() })
  client = await connect(server.url)
})
after(async () => {
  await client?.close()
  await server?.stop()
})

/** @type {(stream: string, options?: object) => Promise<unknown[]>} */
async function valuesOf(stream, options) {
  const values = []
  const reader = await client.streamReader(stream, { until: 'latest', ...options })
  for await (const { value } of reader.records()) values.push(value)
  return values
}

test('the fields of a plain object keep their types', async () => {
  const at = new Date('2026-01-31T13:00:00.123Z')
  const direct = { at, lines: [{ price: new Decimal('12.50') }], photo: Buffer.of(0, 255), link: { $ref: at } }
  // A bigint takes the path through JSON text.
  const large = { ...direct, id: 2n ** 60n }
  await client.createStream('typed')
  await client.append('typed', direct)
  await (await client.producer('typed')).append(large)
  const values = await valuesOf('typed')
  assert.deepEqual(values, [direct, large])
  assert.match(JSON.stringify(values), /"id":"1152921504606846976"/)
  assert.deepEqual(await valuesOf('typed', { codec: z.object({ at: z.date() }) }), [{ at }, { at }])

  await client.createSubscription('typed', 'typed')
  const consumer = await client.consumer('typed')
  const batch = await consumer.nextBatch()
  batch.ack()
  for (const record of [batch.records[0], testRecord(direct)]) {
    assert.deepEqual([record.json(), record.row().at], [direct, at])
  }
  await consumer.stop()

  const sql = 'SELECT at FROM typed LIMIT 1'
  assert.deepEqual([(await client.execute(sql)).rows, await client.select(sql).all()], [[{ at }], [{ at }]])
})

test('the settings of the manual of 1.0 are accepted, and other years are refused', async (t) => {
  const started = await startServer({ binary: serverBinary(), edition: 2028 })
  t.after(() => started.stop())
  await (await connect(started.url, { edition: 2028 })).close()
  await assert.rejects(connect(started.url, { edition: 2027 }), {
    name: 'InvalidArgumentError',
    message: /not supported/,
  })
  await assert.rejects(startServer({ binary: serverBinary(), edition: 2027 }), /not supported/)
})

test('every call that returns values refuses the option native', async () => {
  await client.createQueue('refusing')
  const options = /** @type {any} */ ({ native: false })
  const calls = [
    () => connect(server.url, options),
    () => client.consumer('refusing', options),
    () => client.streamReader('refusing', options),
    () => client.execute('SELECT 1', options),
    () => client.select('SELECT $1', [1], options),
    async () => testRecord({}, options),
    async () => testRecord({}).row(options),
  ]
  for (const call of calls) await assert.rejects(call, { name: 'InvalidArgumentError', message: /native/ })
})

test('execute returns rows and a count, and takes parameters and a codec', async () => {
  assert.equal((await client.execute('CREATE TABLE stock (id BIGINT PRIMARY KEY, n BIGINT)')).rowCount, null)
  assert.equal((await client.execute('INSERT INTO stock VALUES (:id, 9)', { id: 1 })).rowCount, 1)
  const take = 'UPDATE stock SET n = n - 1 WHERE id = $1 RETURNING n'
  const codec = z.object({ n: z.bigint() })
  assert.deepEqual(await client.execute(take, [1]), { rows: [{ n: 8 }], rowCount: 1, columns: ['n'], warnings: [] })
  assert.deepEqual((await client.execute(take, [1], { codec })).rows, [{ n: 7n }])
  const invalid = client.execute(take, [1], { codec: z.object({ n: z.boolean() }) })
  await assert.rejects(invalid, { name: 'CodecError', mayHaveBeenApplied: true })
  assert.deepEqual([...(await client.execute('SELECT id FROM stock'))], [{ id: 1 }])
  await assert.rejects(client.execute('INSERT INTO stock VALUES (1, 1)'), /ON CONFLICT/)
  await assert.rejects(client.execute('SELECT n FROM stock WHERE id = %s', [1]), /as \$1/)
})

test('the errors of a first program name their remedy', async () => {
  await assert.rejects(client.append('missing', 'a'), /createStream/)
  await assert.rejects(client.append('missing', 'a', /** @type {any} */ ('bob')), /\{ key/)
  const closed = await connect(server.url)
  await closed.close()
  await assert.rejects(closed.append('missing', 'a'), /await the append/)
})

test('execute issues the warnings that it returns', async () => {
  await client.createStream('divided')
  await client.append('divided', { n: 0 })
  const issued = []
  const { warnings } = await client.execute('SELECT 1 / n FROM divided', { onWarning: (each) => issued.push(each) })
  assert.deepEqual([warnings.length, issued], [1, warnings])
})

test('a misfit fails its whole call, and no other call of the same turn', async () => {
  await client.execute('CREATE STREAM merged (n BIGINT)')
  const producer = await client.producer('merged')
  const settled = await Promise.allSettled([
    producer.append({ n: NaN }),
    producer.append({ n: 1 }, { idempotencyKey: 'a' }),
    producer.append({ n: 'misfit' }, { idempotencyKey: 'b' }),
    producer.append({ n: 0 }, { idempotencyKey: 'a' }),
    producer.append({ n: 2 }, { idempotencyKey: 'b' }),
    // More than the outbox holds.
    producer.appendMany([...Array(5001).fill({ n: 0 }), { n: 'misfit' }]),
    producer.appendMany([{ n: 3 }, { n: 4 }]),
  ])
  assert.deepEqual(
    settled.flatMap(({ reason }, index) => (reason ? [index] : [])),
    [0, 2, 5],
  )
  assert.deepEqual(await valuesOf('merged'), [{ n: 1 }, { n: 2 }, { n: 3 }, { n: 4 }])
})

test('the writable stream of a named producer stops at a misfit, so a second run stores the correction', async () => {
  await client.execute('CREATE STREAM imported (n BIGINT)')
  const load = async (numbers) => {
    const producer = await client.producer('imported', { name: 'import' })
    const writable = producer.toWritable({ sequence: ({ n }) => numbers.indexOf(n) })
    await pipeline(
      numbers.map((n) => ({ n })),
      writable,
    ).finally(() => producer.close())
  }
  await assert.rejects(load([1, 'two', 3]), /does not fit/)
  await load([1, 2, 3])
  assert.deepEqual(await valuesOf('imported'), [{ n: 1 }, { n: 2 }, { n: 3 }])
})

test('the log entry of an exception ends with the next step', async (t) => {
  const lines = logged(t, { level: 'error' })
  await client.createStream('failing')
  await client.append('failing', 'a')
  await client.createSubscription('failing', 'failing')
  const consumer = await client.consumer('failing', { nackBackoffMs: 10 })
  const handler = ({ deliveryCount }) => (deliveryCount > 1 ? consumer.stop() : Promise.reject(new Error('once')))
  await consumer.runRecords(handler, { retries: 1, retryBaseMs: 1 })
  assert.match(lines[0], /Error: once\n[^]*\n\(retrying\)$/)
  assert.match(lines[1], /Error: once\n[^]*\n\(nacked, next delivery in about \d+ ms\)$/)
})

test('a lazy client waits for a server that starts later', async (t) => {
  logged(t)
  await server.kill()
  const lazy = await connect(server.url, { lazyConnect: true, totalTimeoutMs: HANG_MS })
  t.after(() => lazy.close())
  const [{ rows }] = await Promise.all([lazy.execute('SELECT 1 AS n'), server.restart()])
  assert.deepEqual(rows, [{ n: 1 }])
})
