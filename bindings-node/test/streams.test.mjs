// Tests producers, consumers and readers as Node streams.
import assert from 'node:assert/strict'
import { Readable, Transform, Writable } from 'node:stream'
import { pipeline } from 'node:stream/promises'
import { after, before, test } from 'node:test'

import { connect } from '../dist/index.js'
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

test('a pipeline copies one stream to another, and holds its source back', async () => {
  await client.createStream('from')
  await client.createStream('to')
  const count = 3_000
  const source = await client.producer('from')
  let asked = 0
  let ahead = 0
  function* payloads() {
    for (; asked < count; asked += 1) {
      ahead = Math.max(ahead, source.pending.records)
      yield `${asked % 7}:${asked}`
    }
  }
  const slow = await client.producer('to', { flowControlRecords: 50 })
  await pipeline(Readable.from(payloads()), source.toWritable({ key: (payload) => payload.split(':')[0] }))
  assert.equal(source.pending.records, 0, 'all are stored')
  assert.ok(ahead < count, `${ahead} records at once`)

  const reader = await client.streamReader('from', { until: 'latest' })
  let most = 0
  const upper = new Transform({
    objectMode: true,
    transform(record, _encoding, done) {
      most = Math.max(most, slow.pending.records)
      done(null, `${record.key}!${record.payload}`)
    },
  })
  await pipeline(reader.toReadable(), upper, slow.toWritable())
  assert.ok(most <= 200, `${most} records wait although 50 have room`)
  const copied = []
  for await (const batch of await client.streamReader('to', { until: 'latest' })) {
    copied.push(...batch.records.map(({ payload }) => payload.toString()))
  }
  assert.deepEqual(
    copied,
    Array.from({ length: count }, (_, number) => `${number % 7}!${number % 7}:${number}`),
  )
  await source.close()
  await slow.close()
})

test('a failed append fails the pipeline, and a failed pipeline stops its consumer', async () => {
  await client.createStream('broken')
  await client.createSubscription('broken', 'broken')
  const producer = await client.producer('broken')
  const large = Readable.from(['x', 'x'.repeat(2 << 20), 'y'])
  await assert.rejects(pipeline(large, producer.toWritable()), { name: 'InvalidArgumentError' })
  const keyless = producer.toWritable({ key: () => assert.fail('no key') })
  await assert.rejects(pipeline(Readable.from(['x']), keyless), /no key/)

  const consumer = await client.consumer('broken')
  const seen = []
  const sink = new Writable({
    objectMode: true,
    write(record, _encoding, done) {
      seen.push(record.payload.toString())
      record.ack()
      done(new Error('the disk is full'))
    },
  })
  await assert.rejects(pipeline(consumer.toReadable(), sink), /the disk is full/)
  assert.deepEqual(seen, ['x'])
  await consumer.stop()
  assert.equal(consumer.state, 'closed')
  await producer.close()
})
