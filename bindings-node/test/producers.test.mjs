// Tests back-pressure, producer events, abort signals, and appends without a producer.
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { test } from 'node:test'

import { connect } from '../dist/index.js'
import { HANG_MS, NEVER_MS } from './deadlines.mjs'
import { client, stored } from './queue.mjs'
import { startServer } from './server.mjs'

test('tryAppend refuses records while the producer is full, and drain signals capacity', async () => {
  await client.createStream('room')
  const producer = await client.producer('room', { batchMaxAgeMs: 1, flowControlRecords: 10 })
  const appends = []
  let refused = 0
  for (let number = 0; number < 200;) {
    const append = producer.tryAppend(String(number))
    if (append === undefined) {
      refused += 1
      await once(producer, 'drain')
    } else {
      appends.push(append)
      number += 1
      // A real source yields to the event loop.
      if (number % 20 === 0) await new Promise(setImmediate)
    }
  }
  await Promise.all(appends)
  assert.notEqual(refused, 0)
  await producer.close()
  assert.deepEqual(
    await stored('room'),
    Array.from({ length: 200 }, (_, number) => String(number)),
  )
})

test('batches are reported with their ids', async () => {
  await client.createStream('reports')
  const producer = await client.producer('reports')
  const reported = once(producer, 'batch')
  const ids = await producer.appendMany(['a', 'b'], 'k')
  const [report] = await reported
  assert.deepEqual([report.records, report.error], [2, undefined])
  assert.deepEqual(report.ids.map(String), ids.map(String))
  assert.equal(report.shardId, ids[0].shardId)
  assert.ok(report.tookMs > 0 && report.bytes > 0)
  await producer.close()
})

test('with a listener for errors, promises that nothing awaits may reject', async () => {
  await client.createStream('unwatched')
  const producer = await client.producer('unwatched')
  const errors = []
  producer.on('error', (error) => errors.push(error.kind))
  void producer.append('x'.repeat(2 << 20))
  void producer.append({ half: '\ud800' })
  await assert.rejects(producer.flush(), { kind: 'invalid_argument' })
  await client.deleteStream('unwatched', { force: true })
  void producer.append('too late')
  await assert.rejects(producer.flush(), { kind: 'not_found' })
  assert.deepEqual(errors.sort(), ['invalid_argument', 'invalid_argument', 'not_found'])
  await producer.close()
})

test('an append that waits for a connection or for capacity can be aborted', async () => {
  const doomed = await startServer()
  const other = await connect(doomed.url)
  await other.createStream('revoked')
  const producer = await other.producer('revoked', { flowControlRecords: 1, deliveryTimeoutMs: NEVER_MS })
  await producer.append('first')
  const disconnected = new Promise((resolve) => other.on('disconnected', (event) => event.connections || resolve()))
  await doomed.stop()
  await disconnected
  const abort = new AbortController()
  const unsent = producer.append('unsent', { signal: abort.signal })
  const waiting = producer.append('waiting', { signal: abort.signal })
  abort.abort(new Error('no more time'))
  await assert.rejects(unsent, { name: 'CancelledError', mayHaveBeenApplied: false })
  await assert.rejects(waiting, (error) => {
    assert.deepEqual([error.kind, error.mayHaveBeenApplied, error.cause.message], ['cancelled', false, 'no more time'])
    return true
  })
  await assert.rejects(producer.append('x', { signal: abort.signal }), { mayHaveBeenApplied: false })
  // A timeout does the same.
  const late = { name: 'TimeoutError', mayHaveBeenApplied: false }
  await assert.rejects(producer.append('late', { timeoutMs: 1 }), late)
  await assert.rejects(producer.appendMany(['late', 'late'], 'k', { timeoutMs: 1 }), late)
  await assert.rejects(producer.append('x', { timeoutMs: Number.NaN }), /timeoutMs: NaN/)
  const report = await producer.close({ timeoutMs: HANG_MS })
  assert.deepEqual([report.acknowledged, report.unresolved], [1, 0])
  await other.close({ timeoutMs: 1_000 }).catch(() => undefined)
})

test('appends of one turn get their own ids and errors, however they were made', async () => {
  await client.createStream('mixed')
  const producer = await client.producer('mixed')
  // More records than fit in one native call.
  const many = Array.from({ length: 12_000 }, (_, number) => `many ${number}`)
  const [first, refused, ids, none, partly, last] = await Promise.allSettled([
    producer.append('first'),
    producer.append({ half: '\ud800' }),
    producer.appendMany(many),
    producer.appendMany([]),
    producer.appendMany(['kept', { half: '\ud800' }, 'kept, too']),
    producer.append('last'),
  ])
  assert.equal(refused.reason.kind, 'invalid_argument')
  assert.deepEqual(none.value, [])
  assert.deepEqual([partly.reason.kind, partly.reason.ids[1]], ['invalid_argument', null])
  const texts = new Map()
  for await (const batch of await client.streamReader('mixed', { until: 'latest' })) {
    for (const { id, payload } of batch) texts.set(String(id), payload.toString())
  }
  const [kept, , keptToo] = partly.reason.ids
  const found = [first.value, ...ids.value, kept, keptToo, last.value].map((id) => texts.get(String(id)))
  assert.deepEqual(found, ['first', ...many, 'kept', 'kept, too', 'last'])
  assert.equal(texts.size, found.length)
  await producer.close()
})

test('calls that fail together have ids of their own in their errors', async () => {
  await client.createStream('gone')
  const producer = await client.producer('gone')
  await client.deleteStream('gone', { force: true })
  const calls = [producer.appendMany(['a']), producer.appendMany(['b', 'c']), producer.append('d')]
  const errors = (await Promise.allSettled(calls)).map(({ reason }) => reason)
  assert.deepEqual(
    errors.map(({ name, kind, ids }) => [name, kind, ids]),
    [
      ['NotFoundError', 'not_found', [null]],
      ['NotFoundError', 'not_found', [null, null]],
      ['NotFoundError', 'not_found', undefined],
    ],
  )
  assert.equal(errors[0].message, errors[2].message)
  await producer.close()
})

test('one key is flushed without the others', async () => {
  await client.createStream('keys', { shardCount: 8 })
  const producer = await client.producer('keys', { batchMaxAgeMs: NEVER_MS })
  const append = producer.append('x', { key: 'a' })
  await producer.flushKey('a')
  assert.equal((await append).shardId, (await client.shardForKey('keys', 'a')).id)
  await producer.close()
})

test('records are appended without a producer, too', async () => {
  await client.createStream('direct')
  const id = await client.append('direct', 'one', { key: 'k', attributes: { a: 'b' }, compression: 'gzip' })
  const [second] = await client.appendMany('direct', ['two', 'three'])
  assert.ok(second.batchId > id.batchId)
  assert.deepEqual(await stored('direct'), ['one', 'two', 'three'])
  await assert.rejects(client.append('missing', 'x'), { kind: 'not_found' })
  await assert.rejects(client.append('direct', 7), { kind: 'invalid_argument' })
  await assert.rejects(client.append('direct', 'x', { batchMaxRecords: 1 }), /a single append does not take it/)
  await assert.rejects(client.appendMany('direct', ['small', 'x'.repeat(2 << 20)]), (error) => {
    assert.deepEqual([error.kind, error.ids.length, error.ids[1]], ['invalid_argument', 2, null])
    return true
  })
})

test('a named producer keeps the numbers of the records around an invalid one', async () => {
  await client.createStream('named')
  const first = await client.producer('named', { name: 'job' })
  const results = await Promise.allSettled(
    ['a', '\ud800', 'c'].map((text, sequence) => first.append(text, { sequence })),
  )
  assert.deepEqual(
    results.map(({ status }) => status),
    ['fulfilled', 'rejected', 'fulfilled'],
  )
  const second = await client.producer('named', { name: 'job' })
  const ids = await second.appendMany(['c', 'd'], null, { sequences: [2, 3n], timeoutMs: HANG_MS })
  assert.deepEqual(
    ids.map((id) => id.isDuplicate),
    [true, false],
  )
  const [numbered, unnumbered] = await Promise.allSettled([second.append('e', { sequence: 4 }), second.append('x')])
  assert.equal(numbered.status, 'fulfilled')
  assert.match(unnumbered.reason.message, /needs a sequence number/)
  assert.deepEqual(await stored('named'), ['a', 'c', 'd', 'e'])
  await Promise.all([first.close(), second.close()])
})

test('a call that refuses valid records stops a named producer', async () => {
  await client.createStream('stopped')
  const numbers = [-1, 1.5, 2 ** 53, 2n ** 64n, '4', null]
  const calls = [
    ...numbers.map((sequence) => [(producer) => producer.append('x', { sequence }), /a sequence number is/]),
    [(producer) => producer.appendMany(['x'], null, { sequences: [4, 5] }), /as many sequence numbers/],
    [(producer) => producer.appendMany(['x', 7], null, { sequences: [4, 5] }), /payload/],
    [(producer) => producer.append('x', { sequence: 4, signal: AbortSignal.abort() }), /aborted/],
  ]
  for (const [call, reason] of calls) {
    const producer = await client.producer('stopped', { name: 'job' })
    const earlier = producer.append('a', { sequence: 1 })
    await assert.rejects(call(producer), reason)
    await assert.rejects(producer.append('y', { sequence: 9 }), /has stopped/)
    await earlier
    await producer.close()
  }
  assert.deepEqual(await stored('stopped'), ['a'])
})
