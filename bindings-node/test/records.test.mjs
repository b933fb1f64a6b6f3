// Tests appending, reading, consuming and acknowledging records with a real server.
import assert from 'node:assert/strict'
import { after, before, test } from 'node:test'
import { inspect } from 'node:util'

import { HStreamError, RecordId, connect } from '../dist/index.js'
import { HANG_MS } from './deadlines.mjs'
import { startServer } from './server.mjs'

let server
let client
let number = 0
const fresh = (name) => `${name}-${process.pid}-${++number}`
const text = (record) => record.payload.toString()

before(async () => {
  server = await startServer()
  client = await connect(server.url)
})
after(async () => {
  await client?.close()
  await server?.stop()
})

/** A new stream with a subscription from its beginning. */
async function streamAndSubscription(shardCount = 1) {
  const stream = fresh('stream')
  const subscription = fresh('subscription')
  await client.createStream(stream, { shardCount })
  await client.createSubscription(subscription, stream)
  return { stream, subscription }
}

/** Receives until `count` records are there, acknowledging every batch; leaves the subscription. */
async function receive(subscription, count) {
  const consumer = await client.consumer(subscription, { signal: AbortSignal.timeout(HANG_MS) })
  const records = []
  for await (const batch of consumer) {
    records.push(...batch)
    batch.ack()
    if (records.length >= count) break
  }
  assert.equal(records.length, count)
  return records
}

test('every append resolves with the id under which the record is delivered', async () => {
  const { stream, subscription } = await streamAndSubscription()
  const producer = await client.producer(stream, { batchMaxAgeMs: 5 })
  const ids = await Promise.all([
    producer.append('text', { key: 'k' }),
    producer.append(Buffer.from([0, 255, 1]), { key: 'k' }),
    producer.append(new Uint8Array(0)),
    producer.append('ünï→😀', { key: 'ключ', attributes: { a: '1', b: 'zwei' } }),
    producer.append({ temperature: 21.5, unit: 'C' }),
  ])
  await producer.close()
  const records = await receive(subscription, 5)
  assert.deepEqual(
    records.map((record) => String(record.id)),
    ids.map(String),
  )
  assert.equal(new Set(ids.map(String)).size, 5)
  assert.ok(ids.every((id) => id instanceof RecordId && RecordId.parse(String(id)).equals(id)))
  assert.equal(text(records[0]), 'text')
  assert.deepEqual([...records[1].payload], [0, 255, 1])
  assert.equal(records[2].payload.length, 0)
  assert.equal(text(records[3]), 'ünï→😀')
  assert.deepEqual(
    records.map((record) => record.key),
    ['k', 'k', '', 'ключ', ''],
  )
  assert.deepEqual(Object.fromEntries(records[3].attributes), { a: '1', b: 'zwei' })
  assert.equal(records[4].type, 'hrecord')
  assert.deepEqual(records[4].json(), { temperature: 21.5, unit: 'C' })
  const { json } = records[4]
  assert.deepEqual([json(), { ...records[4] }.json()], [records[4].json(), records[4].json()])
})

test('an object that is refused leaves the other appends of its turn alone', async () => {
  const { stream, subscription } = await streamAndSubscription()
  const producer = await client.producer(stream, { batchMaxAgeMs: 5 })
  const deep = Array.from({ length: 31 }).reduce((inner) => ({ inner }), {})
  const payloads = ['a', { text: '\ud800' }, { toJSON: () => undefined }, { b: 1 }, deep, 'c']
  const appends = await Promise.allSettled(payloads.map((payload) => producer.append(payload)))
  const refused = { text: 'surrogate', toJSON: 'cannot be written as JSON', inner: 'nested deeper' }
  appends.forEach(({ reason }, index) => {
    const message = refused[Object.keys(payloads[index])[0]]
    assert.equal(reason?.name, message && 'InvalidArgumentError', reason?.message)
    if (message) assert.match(reason.message, new RegExp(message))
  })
  await assert.rejects(producer.appendMany(['d', deep, 'e']), (error) => {
    assert.match(error.message, /nested deeper/)
    assert.equal(error.mayHaveBeenApplied, true)
    assert.deepEqual(
      error.ids.map((id) => id instanceof RecordId),
      [true, false, true],
    )
    return true
  })
  await producer.close()
  const records = await receive(subscription, 5)
  assert.deepEqual(
    records.map((record) => (record.type === 'hrecord' ? record.json() : text(record))),
    ['a', { b: 1 }, 'c', 'd', 'e'],
  )
})

test('append_many keeps the order of every key over several shards', async () => {
  const { stream, subscription } = await streamAndSubscription(4)
  const producer = await client.producer(stream, { batchMaxAgeMs: 5, compression: 'zstd' })
  const count = 5_000
  const keys = Array.from({ length: count }, (_, index) => `key-${index % 17}`)
  const payloads = keys.map((key, index) => `${key}:${index}`)
  const ids = await producer.appendMany(payloads, keys)
  assert.equal(ids.length, count)
  await producer.close()
  const records = await receive(subscription, count)
  const last = new Map()
  for (const record of records) {
    const [key, index] = text(record).split(':')
    assert.equal(record.key, key)
    assert.ok((last.get(key) ?? -1) < Number(index), `order of ${key}`)
    last.set(key, Number(index))
    assert.equal(String(record.id), String(ids[Number(index)]))
  }
})

test('a payload may be reused as soon as append returned', async () => {
  const { stream, subscription } = await streamAndSubscription()
  const producer = await client.producer(stream, { batchMaxAgeMs: 5 })
  const scratch = Buffer.alloc(1)
  const appends = []
  for (let value = 0; value < 50; value += 1) {
    scratch[0] = value
    appends.push(producer.append(scratch))
  }
  await producer.flush()
  await Promise.all(appends)
  await producer.close()
  const records = await receive(subscription, 50)
  assert.deepEqual(
    records.map((record) => record.payload[0]),
    Array.from({ length: 50 }, (_, value) => value),
  )
})

test('appends beyond flow control wait in order', async () => {
  const { stream, subscription } = await streamAndSubscription()
  const producer = await client.producer(stream, { batchMaxAgeMs: 1, flowControlRecords: 2_000 })
  const count = 12_000
  const appends = Array.from({ length: count }, (_, index) => producer.append(String(index)))
  await Promise.all(appends)
  assert.deepEqual(producer.pending, { records: 0, bytes: 0 })
  await producer.close()
  const records = await receive(subscription, count)
  assert.deepEqual(
    records.map(text),
    Array.from({ length: count }, (_, index) => String(index)),
  )
})

test('appends of one turn pass flow control of few bytes, in order', async () => {
  const { stream, subscription } = await streamAndSubscription()
  const producer = await client.producer(stream, { batchMaxAgeMs: 1, flowControlBytes: 1_000 })
  const kinds = [
    ['x'.repeat(100)],
    [Buffer.alloc(100), { key: 'k'.repeat(100), attributes: { name: 'v'.repeat(100) } }],
    // Four times as long when it is encoded.
    [{ zeros: Array(20).fill(0) }],
  ]
  const appends = kinds.flatMap((kind) => Array.from({ length: 20 }, () => producer.append(...kind)))
  const tooLarge = producer.append('x'.repeat(1_001))
  await assert.rejects(tooLarge, { name: 'InvalidArgumentError', message: /flowControlBytes/ })
  const ids = await Promise.all(appends)
  await producer.close()
  const records = await receive(subscription, ids.length)
  assert.deepEqual(
    records.map((record) => String(record.id)),
    ids.map(String),
  )
})

test('flush waits for the appends before it, not for those after it', async () => {
  const { stream } = await streamAndSubscription()
  const producer = await client.producer(stream, { batchMaxAgeMs: 1, flowControlRecords: 100 })
  let stored = 0
  const before = Array.from({ length: 250 }, () => producer.append('before').then(() => (stored += 1)))
  const flushed = producer.flush()
  const after = producer.appendMany(Array(20_000).fill('after'))
  await flushed
  assert.equal(stored, before.length)
  assert.notEqual(producer.pending.records, 0, 'appends after the flush are still under way')
  assert.equal((await after).length, 20_000)
  await producer.close()
})

test('ack takes records and ids, and the others go to the next consumer', async () => {
  const { stream, subscription } = await streamAndSubscription()
  const producer = await client.producer(stream, { batchMaxAgeMs: 5 })
  await producer.appendMany(['a', 'b', 'c', 'd'])
  const first = await client.consumer(subscription, { signal: AbortSignal.timeout(HANG_MS) })
  const batch = await first.nextBatch()
  assert.deepEqual(batch.records.map(text), ['a', 'b', 'c', 'd'])
  assert.match(inspect(batch), /^ReceivedBatch \{\n  shardId: \d+n,[^]*payload: <Buffer 61>/)
  first.ack([batch.records[0], batch.ids[1]])
  await first.flushAcks()
  assert.deepEqual(await first.stop(), { unsentAcks: 0, clean: true })
  assert.equal(await first.nextBatch(), null, 'a stopped consumer has no more batches')
  const second = await receive(subscription, 2)
  assert.deepEqual(second.map(text), ['c', 'd'])
  await producer.close()
})

test("the memory of a received batch is the engine's own: it can be transferred to a worker", async () => {
  const { stream, subscription } = await streamAndSubscription()
  const producer = await client.producer(stream, { batchMaxAgeMs: 5 })
  await producer.appendMany(['first', '', 'second'], 'k')
  await producer.close()
  const [first, empty, second] = await receive(subscription, 3)
  assert.equal(empty.payload.length, 0)
  const moved = structuredClone(second.payload, { transfer: [second.payload.buffer] })
  assert.equal(Buffer.from(moved).toString(), 'second')
  assert.equal(first.payload.length, 0, 'the batch was moved, not copied')
})

test('readers read to their end without a subscription', async () => {
  const { stream } = await streamAndSubscription()
  const producer = await client.producer(stream, { batchMaxAgeMs: 5 })
  await producer.appendMany(['1', '2'], 'k')
  const [third] = await producer.appendMany(['3', '4'], 'k')
  await producer.close()
  const [shard] = await client.listShards(stream)
  const open = [
    [['1', '2', '3', '4'], client.shardReader(stream, shard.id, { from: 'earliest', maxBatches: 2 })],
    [['3', '4'], client.shardReader(stream, shard.id, { from: third, maxBatches: 1 })],
    [['1', '2'], client.shardReader(stream, shard.id, { until: String(third), maxBatches: 1 })],
    [['1', '2', '3', '4'], client.streamReader(stream, { from: new Date(0), maxBatches: 2 })],
    [['1', '2', '3', '4'], client.keyReader(stream, 'k', { maxBatches: 2 })],
  ]
  for (const [expected, opening] of open) {
    const reader = await opening
    const seen = []
    for await (const batch of reader) {
      assert.throws(() => batch.ack(), { name: 'InvalidArgumentError' })
      seen.push(...batch.records.map(text))
    }
    assert.deepEqual(seen, expected)
    await reader.close()
    await reader.close()
  }
})

test('errors of missing resources have the kind not_found and name the resource', async () => {
  const missing = fresh('missing')
  await assert.rejects(client.producer(missing), (error) => {
    assert.ok(error instanceof HStreamError)
    assert.equal(error.name, 'NotFoundError')
    assert.equal(error.kind, 'not_found')
    assert.equal(error.mayHaveBeenApplied, false)
    assert.match(error.message, new RegExp(missing))
    return true
  })
  await assert.rejects(client.consumer(missing), { kind: 'not_found' })
  await assert.rejects(client.deleteStream(missing), { kind: 'not_found' })
})

test('wrong arguments are refused before anything is sent', async () => {
  const { stream } = await streamAndSubscription()
  await assert.rejects(client.createStream(stream, { shards: 2 }), (error) => {
    assert.equal(error.name, 'InvalidArgumentError')
    assert.match(error.message, /shardCount/, 'the known options are named')
    return true
  })
  await assert.rejects(client.producer(stream, { batchMaxRecords: 'many' }), { name: 'InvalidArgumentError' })
  await assert.rejects(client.createStream(7), { name: 'InvalidArgumentError' })
  const producer = await client.producer(stream)
  await assert.rejects(producer.append(7), { name: 'InvalidArgumentError' })
  await assert.rejects(producer.append('x', { key: 7 }), { name: 'InvalidArgumentError' })
  await assert.rejects(producer.appendMany(['a', 'b'], ['k']), { name: 'InvalidArgumentError' })
  assert.deepEqual(await producer.appendMany([]), [])
  const refused = [
    [() => connect(), /a string is expected, not undefined/],
    [() => client.createStream(7), /name: text is expected, an integer was given/],
    [() => client.deleteStream(stream, { force: 'yes' }), /force: true or false is expected, text was given/],
    [() => client.shardReader(stream, 1), /a bigint is expected/],
    [() => client.trimShards(stream, ['1-2']), /ids: .*1-2/],
    [() => producer.append('x', 'k'), /options are an object/],
    [() => producer.append('x', { Key: 'k' }), /unknown option "Key"/],
    [() => producer.append({ at: NaN }), /cannot be written as JSON/],
    [() => producer.appendMany('abc'), /takes a list/],
  ]
  for (const [call, message] of refused) await assert.rejects(call, { name: 'InvalidArgumentError', message })
  assert.deepEqual(producer.pending, { records: 0, bytes: 0 })
  const { subscription } = await streamAndSubscription()
  const consumer = await client.consumer(subscription)
  for (const wrong of [undefined, '1-2-3', ['1-2-3'], {}]) {
    assert.throws(() => consumer.ack(wrong), { name: 'InvalidArgumentError', message: /a RecordId is expected/ })
  }
  await consumer.stop()
  await producer.close()
})

test('an attribute is read by its name, and as a pair', async () => {
  await client.createStream('named')
  const given = { tenant: 'acme', 'dead-letter-reason': 'x', length: 'long', map: 'm', 0: 'zero' }
  await client.append('named', 'a', { attributes: given })
  const [{ attributes }] = await (await client.streamReader('named', { until: 'latest' })).toReadable().toArray()
  assert.deepEqual([attributes.tenant, attributes['dead-letter-reason'], attributes.other], ['acme', 'x', undefined])
  assert.deepEqual(Object.fromEntries(attributes.map((pair) => pair)), given)
})
