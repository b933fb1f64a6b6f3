// Tests the values, warnings and lifetime of `query`. The conformance scenarios cover ordinary rows.
import assert from 'node:assert/strict'
import { getEventListeners, once } from 'node:events'
import { after, before, test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'

import { Decimal, SqlDate, SqlTime, connect } from '../dist/index.js'
import { HANG_MS } from './deadlines.mjs'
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

const echo = async (value) => (await client.query('SELECT $1 AS v', [value]).all())[0].v

/** A stream cannot be deleted while a query reads it. */
async function deleteOnceUnused(stream) {
  for (const end = Date.now() + HANG_MS; ; await sleep(20)) {
    try {
      return await client.deleteStream(stream)
    } catch (error) {
      if (error.kind !== 'failed_precondition' || Date.now() > end) throw error
    }
  }
}

test('values come back with their types', async () => {
  const time = new Date('2026-01-02T03:04:05.060Z')
  for (const [value, expected = value] of [
    [null],
    [true],
    [0.1],
    [1e300],
    ["it's"],
    [7n, 7],
    [-(2n ** 63n)],
    [2n ** 64n - 1n, String(2n ** 64n - 1n)],
    [2n ** 80n, String(2n ** 80n)],
    [new Decimal('1.50'), '1.50'],
    [new Decimal('9'.repeat(38)), '9'.repeat(38)],
    [new SqlDate('2026-01-02'), new Date('2026-01-02')],
    [new SqlTime('13:00:00'), '13:00:00'],
    [time],
    [Buffer.from([0, 255])],
    [new Set([time]), [time]],
    [new Map([['$ref', [2n ** 60n]]]), { $ref: [2n ** 60n] }],
  ]) {
    assert.deepEqual(await echo(value), expected)
  }
  const sql = "SELECT CAST('12.5' AS DECIMAL(10, 2)) AS price, DATE '2026-01-02' AS day"
  const [row] = await client.query(sql).all()
  assert.deepEqual(Object.entries(row), Object.entries({ price: '12.50', day: new Date('2026-01-02') }))
})

test('the rows of RETURNING keep their types', async () => {
  await client.execute('CREATE TABLE returned (id BIGINT PRIMARY KEY, price DECIMAL(5,2), at TIMESTAMPTZ)')
  const row = { id: 9007199254740993n, price: '12.50', at: new Date(5) }
  const { rows } = await client.execute('INSERT INTO returned VALUES ($id, $price, $at) RETURNING *', row)
  assert.deepEqual(rows, [row])
})

test('an error names the parameter', async () => {
  const cycle = []
  cycle.push(cycle, cycle)
  for (const [value, reason] of [
    [Symbol(), 'symbol'],
    [NaN, 'no NaN'],
    [new Date(NaN), 'invalid'],
    [new URL('file:///'), 'URL has no SQL type'],
    ['\ud800', 'surrogate'],
    [cycle, 'nested deeper'],
  ]) {
    const message = new RegExp(`parameter \\$2\\.a\\[0\\].*${reason}`)
    await assert.rejects(client.query('SELECT $1, $2', [1, { a: [value] }]), { name: 'InvalidArgumentError', message })
  }
  await assert.rejects(client.query('SELECT $1', [undefined]), /parameter \$1.*undefined/)
  await assert.rejects(client.query('SELECT :a', { a: undefined }), /undefined/)
  await assert.rejects(client.query('SELECT $1', 'a').all(), /not string/)
})

test('a second argument is the options unless the statement uses its names', async () => {
  assert.deepEqual(await client.query('SELECT $native AS v', { native: 'x' }).all(), [{ v: 'x' }])
  assert.deepEqual(await client.query('SELECT $codec AS v', { codec: 'x' }).all(), [{ v: 'x' }])
  await assert.rejects(client.query('SELECT 1', { signal: AbortSignal.abort() }), { name: 'CancelledError' })
})

test('a result record has native values', async () => {
  await client.createStream('days')
  await client.execute("INSERT INTO days (day, n) VALUES (DATE '2026-01-02', 9007199254740993);")
  await client.append('days', 'not JSON')
  const records = []
  for await (const batch of await client.streamReader('days', { until: 'latest' })) records.push(...batch)
  assert.deepEqual(records[0].row(), { day: new Date('2026-01-02'), n: 9007199254740993n })
  assert.throws(() => records[1].row(), { name: 'CodecError' })
})

test('a waiting read reports dropped rows once', async () => {
  await client.createStream('dropped')
  const rows = await client.query('SELECT COUNT(*) AS n FROM TUMBLE(dropped, at, INTERVAL 1 MINUTE) EMIT CHANGES')
  const [reading, warned] = [rows.nextBatch(), once(process, 'warning')]
  await client.append('dropped', { at: 'soon' })
  const [{ name, code, message }] = await warned
  assert.deepEqual([name, ...rows.warnings], ['QueryWarning', { reason: code, rows: 1, message }])
  await rows.close()
  assert.equal(await reading, null)

  await client.execute('CREATE VIEW zero AS SELECT SUM(n) AS n FROM dropped;')
  await client.append('dropped', { n: 0 })
  const seen = []
  const onWarning = (warning) => seen.push(warning.rows)
  assert.deepEqual(await client.query('SELECT 1 / n AS n FROM zero', { onWarning }).all(), [{ n: null }])
  assert.deepEqual(seen, [1])
})

test('aborting the signal ends an open query or reader, and every read rejects', async () => {
  await client.createStream('aborted')
  const controller = new AbortController()
  const { signal } = controller
  const handles = [
    await client.query('SELECT * FROM aborted', { signal }),
    await client.streamReader('aborted', { signal }),
  ]
  const cancelled = { name: 'CancelledError', cause: 'enough' }
  const waiting = handles.map((handle) => assert.rejects(handle.nextBatch(), cancelled))
  controller.abort('enough')
  await Promise.all(waiting)
  for (const handle of handles) await assert.rejects(handle.nextBatch(), cancelled)
  await deleteOnceUnused('aborted')
})

test('a finished query leaves no listener on its signal', async () => {
  const { signal } = new AbortController()
  for await (const row of client.query('SELECT 1 AS one', { signal })) assert.deepEqual(row, { one: 1 })
  assert.deepEqual(getEventListeners(signal, 'abort'), [])
})

test('all refuses a query without an end, and closes it', async () => {
  await client.createStream('endless')
  await assert.rejects(client.query('SELECT * FROM endless').all(), /no last row/)
  await client.deleteStream('endless')
})

test('every loop rejects with the error until close', async () => {
  await client.createStream('gone')
  const rows = await client.query('SELECT * FROM gone')
  await client.deleteStream('gone', { force: true })
  const loop = async () => {
    for await (const row of rows) assert.fail(row)
  }
  await assert.rejects(loop, /deleted/)
  await assert.rejects(loop, /deleted/)
  await rows.close()
  await loop()
})
