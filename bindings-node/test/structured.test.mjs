// Compares the direct encoding and decoding of objects with the path through JSON text.
import assert from 'node:assert/strict'
import { after, before, test } from 'node:test'

import { connect } from '../dist/index.js'
import { Outbox, ready } from '../dist/outbox.js'
import { encodeStruct } from '../dist/struct-encoder.js'
import { seeded } from './random.mjs'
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

/** Appends the payloads to a new stream and returns the received batches. */
async function roundTrip(stream, payloads) {
  await client.createStream(stream)
  const producer = await client.producer(stream)
  await producer.appendMany(payloads)
  await producer.close()
  const batches = []
  for await (const batch of await client.streamReader(stream, { until: 'latest' })) batches.push(batch)
  return batches
}

const recordsOf = async (stream, payloads) => (await roundTrip(stream, payloads)).flatMap((batch) => batch.records)

/** The same object, which `toJSON` sends to the core as JSON text. */
const asText = (object) => ({ toJSON: () => object })

/** Returns random objects. */
function samples(count) {
  const below = seeded(54320)
  const pick = (choices) => choices[below(choices.length)]
  const names = ['id', 'a', 'ab', 'B', '10', '9', '__proto__', 'constructor', 'ü', '名', 'q"\n', 'n'.repeat(130)]
  const numbers = [0, -0, 1, -1, 2 ** 31, 2 ** 53, 2 ** 60, -(2 ** 63), 2 ** 64, 1e21, 5e-324, Number.MAX_VALUE]
  const leaves = [
    () => pick([null, undefined, true, false]),
    () => pick(numbers),
    () => (below(2e9) - 1e9) / (1 + below(1e6)),
    () => pick(['', 'x', 'é', '\u0100', '😀', '\\ud', '\0"']).repeat(pick([1, 2, 32, 33, 120, 127, 128])),
    () => 'y'.repeat(below(50) === 0 ? pick([16_383, 16_384, 70_000]) : below(140)),
    () => new Date(below(2e9) * 1000),
  ]
  const some = (make) => Array.from({ length: below(6) }, make)
  const value = (depth) =>
    depth < 4 && below(4) === 0 ? pick([object, (depth) => some(() => value(depth))])(depth + 1) : pick(leaves)()
  const object = (depth) => Object.fromEntries(some(() => [pick(names), value(depth)]))
  return Array.from({ length: count }, () => object(0))
}

const nested = (levels, wrap) => ({ a: Array.from({ length: levels - 1 }).reduce(wrap, 1) })

test('objects are stored with the bytes that the core makes of their JSON, and come back as that JSON', async () => {
  const ordinary = [...samples(2_000), nested(30, (a) => ({ a })), nested(30, (a) => [a]), { a: 'z'.repeat(300_000) }]
  for (const object of ordinary) assert.notEqual(encodeStruct(object), undefined)
  const objects = [...ordinary, { '': 1, a: { '': [] } }, { '😀': 1, '\uffff': 2 }, { holes: new Array(2) }]
  const direct = await recordsOf('direct', objects)
  const viaText = await recordsOf('text', objects.map(asText))
  const byUtf8 = ([one], [other]) => Buffer.compare(Buffer.from(one), Buffer.from(other))
  const sorted = (_, value) =>
    typeof value !== 'object' || value === null || Array.isArray(value)
      ? value
      : Object.fromEntries(Object.entries(value).sort(byUtf8))
  // No sample has a string that looks like a time.
  const revive = (name, value) =>
    typeof value === 'string' && /^\d{4}-.*Z$/.test(value) ? new Date(value) : sorted(name, value)
  assert.equal(direct.length, objects.length)
  objects.forEach((object, index) => {
    assert.deepEqual(direct[index].payload, viaText[index].payload)
    const expected = JSON.parse(JSON.stringify(object), revive)
    assert.deepEqual(direct[index].json(), expected)
    assert.equal(JSON.stringify(direct[index].json()), JSON.stringify(expected), 'the order of the fields')
  })
})

test('an object beyond the depth limit is left to the core', () => {
  for (const wrap of [(a) => ({ a }), (a) => [a]]) assert.equal(encodeStruct(nested(31, wrap)), undefined)
})

test('every call of json returns a new object, also between raw records', async () => {
  const [raw, record, empty] = await recordsOf('fresh', ['[1]', { list: [1] }, {}])
  record.json().list.push(2)
  record.payload.fill(0)
  assert.deepEqual([raw.json(), record.json(), empty.json()], [[1], { list: [1] }, {}])
  assert.deepEqual([raw.type, record.type, empty.type], ['raw', 'hrecord', 'hrecord'])
})

test('records of other clients may have unsorted or repeated fields, and invalid ones fail their batch', async () => {
  /** Changes the bytes of a received HRecord, which can then be forwarded. */
  const changed = async (stream, from, to) => {
    const [record] = await recordsOf(stream, [{ a: 'one', b: 'two', c: 1 }])
    record.payload.set(to, record.payload.indexOf(from))
    return record
  }
  const unsorted = await changed('unsorted', 'a', Buffer.from('d'))
  const repeated = await changed('repeated', 'b', Buffer.from('a'))
  const records = await recordsOf('foreign', [unsorted, { e: 'three' }, repeated])
  assert.deepEqual(
    records.map((record) => JSON.stringify(record.json())),
    ['{"b":"two","c":1,"d":"one"}', '{"e":"three"}', '{"a":"two","c":1}'],
  )
  const notText = await changed('not-text', 'one', [0xff])
  const infinite = await changed('infinite', Buffer.of(0xf0, 0x3f), [0xf0, 0x7f])
  for (const [index, record] of [notText, infinite].entries()) {
    const [batch] = await roundTrip(`invalid-${index}`, [record])
    assert.throws(() => batch.records, { name: 'CodecError' })
  }
})

test('a getter may append another record, or throw', async () => {
  let inner
  const outer = {
    a: 1,
    get b() {
      inner = ready({ c: 3 })
      return 2
    },
  }
  assert.deepEqual(ready(outer).payload, encodeStruct({ a: 1, b: 2 }))
  assert.equal(inner.payload, '{"c":3}')
  const throwing = {
    get a() {
      throw new Error('no value')
    },
  }
  assert.match(ready(throwing).refusal, /cannot be written as JSON: no value/)
  assert.deepEqual(ready({ a: 1 }).payload, Uint8Array.of(10, 14, 10, 1, 97, 18, 9, 17, 0, 0, 0, 0, 0, 0, 0xf0, 0x3f))
})

test('keyed objects reach the native module as columns, without an object per record', () => {
  const outbox = new Outbox()
  for (const object of samples(100)) outbox.push(ready(object, 'key'))
  const { kinds, extras } = outbox.take()
  assert.deepEqual([[...kinds], extras], [Array(100).fill(1), []])
})
