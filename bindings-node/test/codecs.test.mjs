// Tests typed records with real validators and protobufjs, and records for unit tests.
import assert from 'node:assert/strict'
import { randomUUID } from 'node:crypto'
import { readFileSync } from 'node:fs'
import { test } from 'node:test'

import protobuf from 'protobufjs'
import * as v from 'valibot'
import { z } from 'zod'

import { CodecError, Decimal } from '../dist/index.js'
import { testRecord } from '../dist/testing.js'
import { HANG_MS } from './deadlines.mjs'
import { client, firstRecords, labelled, queue } from './queue.mjs'

const anything = { encode: (value) => value, decode: (payload) => payload }
const Count = z.object({ count: z.int() })

/** Appends values to a new stream with a codec, and reads the records with it. */
async function roundTrip(stream, codec, values) {
  await queue(stream)
  const producer = await client.producer(stream, { codec })
  await producer.appendMany(values)
  await producer.close()
  return firstRecords(stream, values.length, { codec })
}

test('integers, dates, decimals, UUIDs and bytes come back, and SQL knows their types', async () => {
  const big = z.coerce.bigint()
  const Order = z.object({
    id: z.uuid(),
    integers: z.array(big),
    lines: z.array(z.object({ price: z.instanceof(Decimal) })),
    price: z.instanceof(Decimal),
    quantity: z.int(),
    at: z.date(),
    logo: z.instanceof(Buffer),
  })
  const order = {
    id: randomUUID(),
    integers: [2n ** 53n - 1n, 2n ** 53n, -(2n ** 63n), 2n ** 63n],
    lines: [{ price: new Decimal('-0.10') }],
    price: new Decimal('12.10'),
    quantity: 3,
    at: new Date('2026-01-31T13:00:00Z'),
    logo: Buffer.of(0, 1),
  }
  const [record] = await roundTrip('orders', Order, [order])
  assert.deepEqual(record.value, order)
  assert.equal(record.value, record.value, 'it is decoded once')
  assert.deepEqual(record.json(), {
    id: order.id,
    integers: [
      9007199254740991,
      { $numberLong: '9007199254740992' },
      { $numberLong: '-9223372036854775808' },
      { $numberDecimal: '9223372036854775808' },
    ],
    lines: [{ price: { $numberDecimal: '-0.10' } }],
    price: { $numberDecimal: '12.10' },
    quantity: 3,
    at: { $timestamp: '2026-01-31T13:00:00Z' },
    logo: { $binary: { base64: 'AAE=', subType: '00' } },
  })
  const sql = `SELECT price * quantity AS total, "at" + INTERVAL '1' DAY AS due FROM orders`
  assert.deepEqual(await client.select(sql).all(), [{ total: '36.30', due: new Date('2026-02-01T13:00:00Z') }])
})

test('labels give the values of rows, also in unusual forms', async () => {
  const labels = [
    ...['7', '-0', '+7', '007', '9007199254740993', 'x', 7].map(($numberLong) => ({ $numberLong })),
    ...['2.5', 'NaN', '-Infinity'].map(($numberDouble) => ({ $numberDouble })),
    ...['13:00:00Z', '13:00:00.5Z', '13:00:00.123999Z', '24:00:00Z', '13:00:00+01:00', '23:59:60Z'].map((time) => ({
      $timestamp: `2026-01-31T${time}`,
    })),
    { $timestamp: '2026-02-30T13:00:00Z' },
    { $timestamp: '1969-12-31T23:59:59.9995Z' },
    { $numberDecimal: '1e5' },
    { $date: '2026-01-31' },
    { $time: '13:00:00' },
    { $interval: 'PT1.5S' },
    { $ref: { $numberLong: '1' } },
    { $numberLong: '1', other: 2 },
  ]
  await queue('labels', [labelled({ labels })])
  const [record] = await firstRecords('labels', 1, { codec: anything })
  assert.deepEqual(record.value, record.row())
})

test('labels match the shared vectors', async () => {
  const { cases } = JSON.parse(readFileSync(new URL('../../tests/conformance/vectors/labels.json', import.meta.url)))
  const integer = (digits) => (Number.isSafeInteger(Number(digits)) ? Number(digits) : BigInt(digits))
  const makers = {
    INTEGER: ({ plain }) => integer(plain),
    FLOAT: ({ plain }) => Number(JSON.parse(plain)),
    DECIMAL: ({ stored }) => new Decimal(stored.$numberDecimal),
    DATE: ({ plain }) => new Date(JSON.parse(plain)),
    TIMESTAMP: ({ plain }) => new Date(JSON.parse(plain)),
    BYTEA: ({ plain }) => Buffer.from(JSON.parse(plain), 'base64'),
  }
  const stored = cases.map((vector) => vector.stored)
  await queue('vectors', [labelled({ stored })])
  const [{ value }] = await firstRecords('vectors', 1, { codec: anything })
  for (const [index, vector] of cases.entries()) {
    assert.deepEqual(value.stored[index], makers[vector.type]?.(vector) ?? JSON.parse(vector.plain))
  }
})

test('class instances, maps, sets and distant dates are stored', async () => {
  class Ride {
    times = [new Date(1), new Date('+012026-01-01T00:00:00Z'), new Date('-000001-01-01T00:00:00Z')]
    fares = new Map([['base', new Decimal('2.00')]])
    stops = new Set([1n])
    link = new URL('https://example.com/')
  }
  const [{ value }] = await roundTrip('classes', anything, [new Ride()])
  const { times } = new Ride()
  assert.deepEqual(value, { times, fares: { base: new Decimal('2.00') }, stops: [1], link: 'https://example.com/' })
})

test('a value that cannot be stored fails alone, with the name of its field', async () => {
  await queue('refused')
  const producer = await client.producer('refused', { codec: Count })
  const cycle = {}
  Object.assign(cycle, { left: cycle, right: cycle })
  for (const [value, message] of [
    [{ lines: [{ at: new Date(NaN) }] }, /field "lines\[0\]\.at" .*the Date is invalid/],
    [{ lines: [{ price: NaN }] }, /field "lines\[0\]\.price" .*NaN/],
    [{ late: Promise.resolve() }, /field "late" .*Promise/],
    [cycle, /field "left\.left.*contains itself/],
    ['text', /not as string/],
    [[1], /not as Array/],
  ]) {
    await assert.rejects(producer.append(value), { name: 'InvalidArgumentError', message })
  }
  await assert.rejects(producer.appendMany([{ count: NaN }, { count: 1 }]), ({ ids }) => ids[0] === null && !!ids[1])
  await assert.rejects(client.consumer('refused', { codec: JSON }), /a codec is a Standard Schema/)
  for (const wrong of [1.5, '1e5', '', '1.']) assert.throws(() => new Decimal(wrong), { name: 'InvalidArgumentError' })
})

test('protobuf messages are raw records', async () => {
  const Ride = protobuf.parse('syntax = "proto3"; message Ride { int32 km = 1; }').root.lookupType('Ride')
  const [record] = await roundTrip('protobuf', Ride, [{ km: 12 }])
  assert.deepEqual([record.type, record.payload, record.value.km], ['raw', Buffer.of(8, 12), 12])
  const producer = await client.producer('protobuf', { codec: Ride })
  await assert.rejects(producer.append({ km: 'far' }), {
    name: 'InvalidArgumentError',
    message: /km: integer expected/,
  })
  await client.appendMany('protobuf', [Buffer.of(8), { km: 1 }])
  for (const wrong of (await firstRecords('protobuf', 3, { codec: Ride })).slice(1)) {
    assert.throws(() => wrong.value, CodecError)
  }
})

for (const [name, codec] of Object.entries({
  zod: Count,
  valibot: v.object({ count: v.number() }),
  asynchronous: Count.refine(async () => true),
})) {
  test(`${name}: an invalid record skips the handler and the retries, and follows onError`, async () => {
    await queue(name, [{ count: 'one' }, 'no JSON', '{"count":2}', { count: 3 }])
    const consumer = await client.consumer(name, { codec, signal: AbortSignal.timeout(HANG_MS) })
    const [calls, failures] = [[], []]
    consumer.on('failure', ({ error }) => failures.push(error))
    const handler = ({ value }, { tries }) => {
      if (calls.push(`${value.count}:${tries}`) === 1) throw new Error('once')
      if (value.count === 3) return consumer.stop()
    }
    await consumer.runRecords(handler, { retries: 2, retryBaseMs: 1, onError: 'reject' })
    assert.deepEqual(calls, ['2:1', '2:2', '3:1'])
    assert.deepEqual(
      failures.map((error) => error.name),
      ['CodecError', 'CodecError', 'Error'],
    )
    assert.equal(failures[0].cause.length, 1)
    const dead = await firstRecords(`${name}-dead`, 2)
    const reason = new Map(dead.find(({ type }) => type === 'hrecord').attributes).get('dead-letter-reason')
    assert.match(reason, /^CodecError: record \S+ is invalid: field "count": /)
  })
}

test('in a batch, only the invalid value throws, and its record can be forwarded', async () => {
  await queue('mixed', [{ count: 1 }, { count: 'two' }])
  const consumer = await client.consumer('mixed', { codec: Count })
  const [good, bad] = await consumer.nextBatch()
  assert.deepEqual(good.value, { count: 1 })
  assert.throws(() => bad.value, CodecError)
  await consumer.stop()
  await (await client.producer('mixed-dead', { codec: { ...anything, encode: assert.fail } })).append(bad)
  assert.deepEqual((await firstRecords('mixed-dead', 1))[0].value, { count: 'two' })
  const [waiting] = await firstRecords('mixed', 1, { codec: Count.refine(async () => true) })
  assert.deepEqual(waiting.value, { count: 1 })
})

test('a batch handler that fails on an invalid value is not retried', async () => {
  await queue('batches', [{ count: 'one' }])
  const consumer = await client.consumer('batches', { codec: Count })
  consumer.on('failure', () => undefined)
  const run = consumer.run(([record]) => record.value, { retries: 2, onError: 'stop' })
  await assert.rejects(run, ({ cause }) => cause instanceof CodecError)
  assert.equal(consumer.stats.handlerFailures, 1)
})

test('a test record has a value, tracks its settlements, and can be appended', async () => {
  const value = { at: new Date(0), tags: new Set(['a']) }
  const record = testRecord(value, { key: 'k', attributes: { b: '2', a: '1' }, deliveryCount: 3 })
  assert.equal(record.value, value)
  assert.deepEqual([String(record.id), record.deliveryCount], ['0-0-0', 3])
  record.ack()
  record.nack(5)
  record.reject('no')
  const settlements = [{ action: 'ack' }, { action: 'nack', delayMs: 5 }, { action: 'reject', reason: 'no' }]
  assert.deepEqual(record.settlements, settlements)

  const made = [record, testRecord('{"a":1}'), testRecord(7, { codec: { ...anything, encode: (n) => ({ n }) } })]
  await queue('made', made)
  const shown = (one) => [one.type, one.key, one.payload, one.attributes, one.json(), one.row()]
  assert.deepEqual((await firstRecords('made', 3)).map(shown), made.map(shown))
  assert.throws(() => testRecord({ n: NaN }), /field "n"/)
})
