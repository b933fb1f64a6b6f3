// Tests that options and changes either take effect or get a warning.
import assert from 'node:assert/strict'
import { pipeline } from 'node:stream/promises'
import { test } from 'node:test'
import { setImmediate as nextTurn } from 'node:timers/promises'

import { z } from 'zod'

import { testRecord } from '../dist/testing.js'
import { client, firstRecords, queue, rejected } from './queue.mjs'

/** Returns the messages of the warnings that `work` causes. */
async function warningsOf(work) {
  const messages = []
  const listener = ({ name, message }) => name === 'HStreamWarning' && messages.push(message)
  process.on('warning', listener)
  await work()
  await nextTurn()
  process.off('warning', listener)
  return messages
}

test('appendMany takes attributes for all records or for each', async () => {
  await queue('attributes')
  const producer = await client.producer('attributes')
  await producer.appendMany(['a', 'b'], null, { attributes: { via: 'all' } })
  await producer.appendMany(['c', 'd'], null, {
    attributes: [
      ['via', 'pair'],
      ['n', '1'],
    ].values(),
  })
  await producer.appendMany(['e', 'f', 'g'], null, { attributes: [[['via', 'first']], undefined, { via: 'third' }] })
  await client.appendMany('attributes', ['h'], null, { attributes: [['via', 'client']] })
  await assert.rejects(producer.appendMany(['i'], null, { attributes: [{}, {}] }), /as many sets of attributes/)
  assert.deepEqual(
    (await firstRecords('attributes', 8)).map((record) => record.attribute('via')),
    ['all', 'all', 'pair', 'pair', 'first', undefined, 'third', 'client'],
  )
})

test('an unknown option gets one warning, and the call goes on', async () => {
  await queue('unknown', [{ n: 1 }, { n: 2 }])
  const warnings = await warningsOf(async () => {
    const producer = await client.producer('unknown')
    for (const _ of [1, 2]) await producer.appendMany(['a'], null, { key: 'k' })
    await producer.flush({ timeout: 1 })
    producer.toWritable({ keys: () => 'k' })
    await producer.close({ timeout: 1 })
    const consumer = await client.consumer('unknown')
    await consumer.nextBatch({ max: 1 })
    await consumer.stop({ signal: new AbortController().signal })
    await client.select('SELECT 1', [], { limit: 1, other: undefined }).all()
    testRecord('a', { keys: 'k' })
  })
  assert.deepEqual(
    warnings.map((message) => /^(\w+) ignores the unknown option "(\w+)"/.exec(message).slice(1).join(' ')),
    [
      'appendMany key',
      'flush timeout',
      'toWritable keys',
      'close timeout',
      'nextBatch max',
      'stop signal',
      'select limit',
      'testRecord keys',
    ],
  )
})

test('every form of append names the option that was meant', async () => {
  await queue('misspelled')
  const producer = await client.producer('misspelled')
  const [options, message] = [{ delay: 1 }, /unknown option "delay".* the closest is delayMs; .*deliverAt/]
  await assert.rejects(producer.append('a', options), message)
  await assert.rejects(client.append('misspelled', 'a', options), message)
  await assert.rejects(client.appendMany('misspelled', ['a'], null, options), message)
  assert.match((await warningsOf(() => producer.appendMany(['a'], null, options))).join(), message)
})

test('an option among the parameters of a query gets a warning', async () => {
  const warnings = await warningsOf(async () => {
    await client.select('SELECT 1', { timeout: 1 }).all()
    await client.select('SELECT $a', { a: 1, spare: 2, timeoutMs: 1 }).all()
  })
  assert.deepEqual(
    warnings.map((message) => /unused parameter "(\w+)"/.exec(message)[1]),
    ['timeout', 'timeoutMs'],
  )
})

test('forwarding a record whose value was changed gets a warning', async () => {
  await queue('changed', [{ n: 1, at: new Date('2026-01-31T13:00:00Z') }])
  const schema = z.object({ n: z.int(), at: z.date() })
  const codecs = [undefined, schema, schema.refine(async () => true)]
  const records = await Promise.all(codecs.map(async (codec) => (await firstRecords('changed', 1, { codec }))[0]))
  const forward = () => warningsOf(() => client.appendMany('changed-dead', records))
  for (const { value } of records) assert.equal(value.n, 1)
  assert.deepEqual(await forward(), [])
  for (const record of records) {
    delete record.value.n
    assert.ok(record.constructor.isChanged(record))
  }
  assert.match((await forward()).join(), /original payload, although its value was changed/)
})

test('a negative delay from onFailure gets a warning', async () => {
  await queue('negative', ['a'])
  const consumer = await client.consumer('negative')
  consumer.on('failure', () => undefined)
  const handler = (_, { tries }) => (tries === 1 ? Promise.reject(new Error('once')) : consumer.stop())
  const [warning] = await warningsOf(() => consumer.runRecords(handler, { onFailure: () => -1 }))
  assert.match(warning, /negative or non-finite delay, so the handler is retried at once/)
})

test('a writable stream gives sequence numbers to a named producer', async () => {
  await queue('numbered')
  for (const count of [2, 3]) {
    const producer = await client.producer('numbered', { name: 'import' })
    const lines = Array.from({ length: count }, (_, line) => ({ line }))
    await pipeline(lines, producer.toWritable({ sequence: ({ line }) => line }))
    await producer.close()
  }
  const records = await (await client.streamReader('numbered', { until: 'latest' })).toReadable().toArray()
  assert.deepEqual(
    records.map(({ value }) => value.line),
    [0, 1, 2],
  )
})

test('a record has its time, and can be rejected with an exception', async () => {
  await queue('exception', ['a'])
  const batch = await (await client.streamReader('exception')).nextBatch()
  const consumer = await client.consumer('exception')
  let time
  await consumer.runRecords((record) => {
    time = record.publishTime
    record.reject(new RangeError('too far'))
    return consumer.stop()
  })
  assert.deepEqual(time, batch.publishTime)
  assert.deepEqual(await rejected('exception', 1), [['a', 'RangeError: too far']])
})
