// Tests readers: reading several batches at once, resuming from a position, and polling.
import assert from 'node:assert/strict'
import { after, before, test } from 'node:test'

import { StreamPosition, connect } from '../dist/index.js'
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

/** Creates a stream with one batch per payload. Returns the ids and the shard. */
async function filled(stream, payloads) {
  await client.createStream(stream)
  const producer = await client.producer(stream, { batchMaxRecords: 1 })
  const ids = await producer.appendMany(payloads)
  await producer.close()
  return { ids, shard: ids[0].shardId }
}

const texts = (batches) => batches.flatMap((batch) => batch.records.map(({ payload }) => payload.toString()))

test('a reader resumes at the position of another reader', async () => {
  const { ids } = await filled('resumed', ['a', 'b', 'c', 'd'])
  const first = await client.streamReader('resumed')
  assert.deepEqual(texts([await first.nextBatch(), await first.nextBatch()]), ['a', 'b'])
  const position = first.position
  assert.deepEqual(position.shards, [ids[0].shardId])
  assert.ok(position.lastRead(ids[0].shardId).equals(ids[1]))
  await first.close()
  for (const from of [position, String(position), JSON.parse(JSON.stringify({ position })).position]) {
    const second = await client.streamReader('resumed', { from, until: 'latest' })
    assert.deepEqual(texts((await Array.fromAsync?.(second)) ?? (await all(second))), ['c', 'd'])
  }
  position.advance(ids[2])
  const last = await client.streamReader('resumed', { from: position, until: 'latest' })
  assert.deepEqual(texts(await all(last)), ['d'])
  assert.throws(() => new StreamPosition('nowhere'), { name: 'InvalidArgumentError' })
})

test('a reader resumes after the record at which a loop was left', async () => {
  await client.createStream('left', { shardCount: 3 })
  const payloads = [...'abcdefghijkl']
  await client.appendMany('left', payloads, payloads)
  for (let count = 1; count <= payloads.length; count += 1) {
    const reader = await client.streamReader('left', { until: 'latest' })
    const read = []
    for await (const { key } of reader.records()) if (read.push(key) === count) break
    assert.throws(() => reader.records(), { name: 'ClosedError' })
    const rest = await client.streamReader('left', { from: reader.position, until: 'latest' })
    assert.deepEqual([...read, ...texts(await all(rest))].sort(), payloads)
  }
})

test('loops and reads of batches share a reader without skipping a record', async () => {
  await client.createStream('mixed')
  const ids = []
  for (const batch of ['abc', 'd', 'e']) ids.push(...(await client.appendMany('mixed', [...batch])))
  const reader = await client.streamReader('mixed')
  const next = async () => (await reader.records().next()).value.id
  const lastRead = () => reader.position.lastRead(ids[0].shardId)
  assert.deepEqual(await Promise.all([next(), next()]), ids.slice(0, 2))
  assert.deepEqual([texts([await reader.nextBatch()]), lastRead()], [['d'], ids[1]])
  assert.deepEqual(await next(), ids[2])
  assert.deepEqual([texts([await reader.nextBatch()]), lastRead()], [['e'], ids[4]])
  await reader.close()
})

async function all(reader) {
  const batches = []
  for await (const batch of reader) batches.push(batch)
  return batches
}

test('several batches are read at once, and none at the end', async () => {
  const { ids, shard } = await filled('several', ['a', 'b', 'c', 'd', 'e'])
  const reader = await client.shardReader('several', shard, { until: 'latest' })
  const read = []
  for (;;) {
    const batches = await reader.read(3)
    if (batches.length === 0) break
    assert.ok(batches.length <= 3)
    read.push(...texts(batches))
  }
  assert.deepEqual(read, ['a', 'b', 'c', 'd', 'e'])
  await reader.close()
  for (const wrong of [0, 1.5, 'all']) await assert.rejects(reader.read(wrong), { name: 'InvalidArgumentError' })
  // The number of available batches depends on network timing.
  let together = 0
  while (together < 2) {
    const again = await client.shardReader('several', shard)
    together = (await again.read(5)).length
    assert.equal(again.position.lastRead(shard).equals(ids[together - 1]), true)
    await again.close()
  }
})

test('trimmed records are reported as a gap', async () => {
  const { ids, shard } = await filled('trimmed', ['a', 'b', 'c'])
  const reader = await client.shardReader('trimmed', shard, { from: ids[0], prefetchBatches: 1 })
  assert.deepEqual([reader.gaps, reader.gapCount], [[], 0])
  await reader.close()
  await client.trimShard('trimmed', shard, ids[1])
  const late = await client.shardReader('trimmed', shard, { from: ids[0] })
  assert.deepEqual(texts([await late.nextBatch()]), ['b'])
  const [gap] = late.gaps
  assert.deepEqual([late.gapCount, gap.shardId, gap.kind], [1, shard, 'trimmed'])
  assert.equal(gap.lastBatch, ids[1].batchId - 1n)
  await late.close()
})

test('a reader stays usable after an aborted wait', async () => {
  const { shard } = await filled('quiet', ['a'])
  const reader = await client.shardReader('quiet', shard)
  assert.deepEqual(texts([await reader.nextBatch()]), ['a'])
  await assert.rejects(reader.nextBatch({ signal: AbortSignal.timeout(20) }), { name: 'CancelledError' })
  await assert.rejects(reader.nextBatch({ timeoutMs: 20 }), { name: 'TimeoutError' })
  const waiting = reader.nextBatch()
  await client.append('quiet', 'b')
  assert.deepEqual(texts([await waiting]), ['b'])
  const last = reader.nextBatch()
  await reader.close()
  assert.equal(await last, null)
})

test('a polled reader reads at the pace of the application', async () => {
  const { ids, shard } = await filled('polled', ['a', 'b', 'c'])
  const reader = await client.polledReader('polled', shard, { readerId: 'slow' })
  assert.equal(reader.readerId, 'slow')
  assert.deepEqual(await client.listShardReaders(), ['slow'])
  const read = []
  while (read.length < 3) read.push(...texts(await reader.read(2)))
  assert.deepEqual(read, ['a', 'b', 'c'])
  assert.deepEqual(await reader.read(), [])
  assert.ok(reader.position.lastRead(shard).equals(ids[2]))
  await reader.close()
  assert.deepEqual(await client.listShardReaders(), [])
})

test('a reader that stays on the server is read by its id', async () => {
  const { shard } = await filled('kept', ['a', 'b'])
  const id = await client.createShardReader('kept', shard, { from: 'earliest', readerId: 'kept' })
  assert.equal(id, 'kept')
  const read = texts(await client.readShardReader(id, 1))
  while (read.length < 2) read.push(...texts(await client.readShardReader(id, 10, { waitMs: 100 })))
  assert.deepEqual(read, ['a', 'b'])
  await client.deleteShardReader(id)
  await assert.rejects(client.readShardReader(id), { kind: 'not_found' })
})
