// Tests that a value is stored unchanged or rejected with its field name, and that received records can be appended.
import assert from 'node:assert/strict'
import { pipeline } from 'node:stream/promises'
import { after, before, test } from 'node:test'
import { runInNewContext } from 'node:vm'

import { Decimal, SqlDate, connect } from '../dist/index.js'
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

async function producerOf(stream) {
  await client.createStream(stream)
  return client.producer(stream)
}

async function recordsOf(stream) {
  const records = []
  for await (const batch of await client.singleShardReader(stream, { until: 'latest' })) records.push(...batch)
  return records
}

test('maps, sets, typed arrays and errors are stored with their content', async () => {
  const producer = await producerOf('converted')
  const shared = new Set([1])
  const error = Object.assign(new RangeError('too large', { cause: 'limit' }), { code: 7 })
  const cases = [
    [new Map([['a', new Set([1, 'x'])]]).set(2, null), { a: [1, 'x'], 2: null }],
    [runInNewContext('new Map([["__proto__", new Set([1])]])'), { ['__proto__']: [1] }],
    [
      { a: shared, b: shared },
      { a: [1], b: [1] },
    ],
    [Float32Array.of(0.5, 2), [0.5, 2]],
    [Uint8Array.of(255), Buffer.of(255)],
    [error, { name: 'RangeError', message: 'too large', stack: error.stack, cause: 'limit', code: 7 }],
    [99.40044598122083, 99.40044598122083],
    [5n, 5],
    [BigInt64Array.of(-(2n ** 63n)), [-(2n ** 63n)]],
    [2n ** 64n, new Decimal('18446744073709551616')],
    [Uint8Array.of(0, 1).buffer, Buffer.of(0, 1)],
    [new SqlDate('2026-01-31'), new Date('2026-01-31')],
    ...[new Decimal('1.50'), new Date(0), Buffer.of(1)].map((value) => [value, value]),
  ]
  // JSON.stringify is right about these.
  class Point {
    x = 1
  }
  const usual = [new URL('http://a/'), new Point(), { a: undefined, f() {} }, [undefined], '\\ud😀']
  cases.push(...usual.map((value) => [value, JSON.parse(JSON.stringify(value))]))
  await producer.appendMany(cases.map(([value]) => ({ value })))
  const stored = (await recordsOf('converted')).map((record) => record.json().value)
  assert.deepEqual(
    stored,
    cases.map(([, expected]) => expected),
  )
})

test('a value that JSON would change is refused with its path', async () => {
  const producer = await producerOf('refused')
  const refused = (append, message) => assert.rejects(append, { name: 'InvalidArgumentError', message })
  for (const [value, reason] of [
    [NaN, 'NaN'],
    [-Infinity, 'Infinity'],
    [Symbol('s'), 'symbol'],
    ['\ud800', 'surrogate'],
    [new Date(NaN), 'Date'],
    [Promise.resolve(1), 'Promise'],
    [/a/, 'RegExp'],
    [new Map([[{}, 1]]), 'key of a Map'],
    [new Map().set(1, 'a').set('1', 'b'), 'two keys'],
  ]) {
    const payload = { lines: [{}, new Map([['x', value]])] }
    await refused(producer.append(payload), new RegExp(`field "lines\\[1\\]\\.x" .*${reason}`))
  }
  const cycle = new Map()
  await refused(producer.append({ cycle: cycle.set('self', cycle) }), /circular/)
  await refused(producer.append({ n: NaN }), /field "n"/)
  await refused(producer.append(Object.create({ n: 1 })), /not an object that inherits/)
  await refused(producer.append('\ud800'), /the payload .*surrogate/)
  await refused(producer.append('x', { key: '\udc00' }), /the key .*surrogate/)
  for (const a of [{}, [1, 2], Buffer.of(255), '\ud800', () => 1]) {
    await refused(producer.append('x', { attributes: { a } }), /attribute "a"/)
  }
  await refused(producer.append('x', { attributes: ['ab'] }), /a pair/)
  await refused(client.createStream('never', { shardCount: Buffer.of(255) }), /"shardCount".*not UTF-8/)
  await refused(client.createStream('never', { shardCount: Promise.resolve(1) }), /"shardCount".*Promise/)
  assert.deepEqual(await recordsOf('refused'), [])
})

test('a refused value fails only its own record and emits an error event', async () => {
  const producer = await producerOf('alone')
  const errors = []
  producer.on('error', (error) => errors.push(error.message))
  const { ids } = await producer.appendMany([{ n: 1 }, { n: NaN }, { n: 3 }]).catch((error) => error)
  assert.deepEqual(ids.map(Boolean), [true, false, true])
  void producer.append({ id: Infinity })
  await producer.append({ n: 4 })
  assert.deepEqual(
    errors.map((message) => /field "(\w+)"/.exec(message)[1]),
    ['n', 'id'],
  )
  assert.deepEqual(
    (await recordsOf('alone')).map((record) => record.json().n),
    [1, 3, 4],
  )
})

test('a received record is appended with its type, key and attributes', async () => {
  const source = await producerOf('source')
  await source.append({ n: 1 }, { key: 'a', attributes: { tenant: 'x', n: 1 } })
  await source.append(Buffer.of(34, 255, 34), { key: 'b' })
  const [structured, raw] = await recordsOf('source')
  assert.throws(() => raw.json(), { name: 'CodecError' })
  const producer = await producerOf('target')
  await client.append('target', structured)
  await client.appendMany('target', [raw])
  await producer.appendMany([structured, raw])
  await pipeline([structured, raw], producer.toWritable())
  await producer.append(structured, { key: null, attributes: [...structured.attributes, ['try', '2']] })
  await producer.append('text', { attributes: structured.attributes })
  const parts = ({ type, key, payload, attributes }) => [type, key, payload, attributes]
  assert.deepEqual((await recordsOf('target')).map(parts), [
    ...[structured, raw, structured, raw, structured, raw].map(parts),
    ['hrecord', '', structured.payload, [...structured.attributes, ['try', '2']]],
    ['raw', '', Buffer.from('text'), structured.attributes],
  ])
})

test('the list of attributes is a carrier of the W3C trace context', async () => {
  const traceparent = '00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01'
  await (await producerOf('traced')).append('x', { attributes: { traceparent } })
  const [{ attributes }] = await recordsOf('traced')
  assert.equal(attributes.traceparent, traceparent)
  assert.deepEqual(attributes, [['traceparent', traceparent]])
})
