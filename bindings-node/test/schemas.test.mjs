// Tests that Standard Schemas read back what they accept, and that they read the forms of other writers.
import assert from 'node:assert/strict'
import { test } from 'node:test'

import * as v from 'valibot'
import * as yup from 'yup'
import { z } from 'zod'
import * as mini from 'zod/mini'
import { z as z3 } from 'zod/v3'

import { Decimal, SqlDate, SqlInterval, SqlTime, strictCodec } from '../dist/index.js'
import { WITH_LABELS, client, firstRecords, labelled, queue, readBack } from './queue.mjs'

const cents = (lib) =>
  lib.codec(lib.int(), lib.number(), { decode: (n) => n / 100, encode: (n) => Math.round(n * 100) })
const ISO = '2026-01-31T13:00:00.000Z'
const FINE = '2026-01-31T13:00:00.123456Z'

test('a schema that converts in both directions stores its input type', async () => {
  const time = z.codec(z.iso.datetime(), z.date(), {
    decode: (text) => new Date(text),
    encode: (at) => at.toISOString(),
  })
  const slow = z.codec(z.string(), z.number(), { decode: async (text) => +text, encode: async (n) => `${n}` })
  for (const [field, value, json] of [
    [cents(z), 12.5, 1250],
    [time, new Date(ISO), ISO],
    [slow, 7, '7'],
    [z.stringbool(), true, 'true'],
    [z.int64(), 5n, 5],
    [z.set(cents(z)), new Set([2, 1]), [200, 100]],
    [z.map(z.boolean(), z.date()), new Map([[true, new Date(0)]]), { true: { $timestamp: '1970-01-01T00:00:00Z' } }],
    [z.array(z.int().optional()), [1, undefined], [1, null]],
    [z.string().transform((text) => text.trim()), 'a', 'a'],
    [z.lazy(() => cents(z)), 1, 100],
    [z.object({ a: z.bigint() }).and(z.object({ b: z.set(z.date()) })), { a: 1n, b: new Set() }, { a: 1, b: [] }],
  ]) {
    const record = await readBack({ field: value }, z.object({ field }))
    assert.deepEqual([record.value, record.json()], [{ field: value }, { field: json }])
  }
  assert.deepEqual((await readBack({ a: 12 }, mini.object({ a: cents(mini) }))).json(), { a: 1200 })
})

test('a schema may normalise a value, and the record has what was given', async () => {
  const email = z.string().toLowerCase()
  for (const [field, given, read] of [
    [z.string().transform(async (text) => text.trim()), ' x', 'x'],
    [z.string().transform((text) => new URL(text)), 'https://example.com', new URL('https://example.com')],
    [z.object({ a_b: z.int() }).transform(({ a_b }) => ({ aB: a_b })), { a_b: 1 }, { aB: 1 }],
    [z.coerce.number(), '5', 5],
    [z.stringbool(), 'yes', true],
    [z.int().catch(0), 'x', 0],
  ]) {
    const codec = z.object({ email, field }).transform((value) => ({ ...value, nonce: Math.random() }))
    const value = { email: 'Ann@x.org', field: given }
    const record = await readBack(value, codec, strictCodec(codec))
    assert.deepEqual([record.json(), record.value.email, record.value.field], [value, 'ann@x.org', read])
    await assert.rejects(readBack(value, strictCodec(codec)), { name: 'InvalidArgumentError' })
  }
  assert.deepEqual((await readBack({ a: 0.126 }, z.object({ a: cents(z) }))).json(), { a: 13 })
  assert.deepEqual((await readBack({ a: ' x' }, yup.object({ a: yup.string().trim() }))).value, { a: 'x' })
  assert.throws(() => strictCodec({ encode() {}, decode() {} }), { name: 'InvalidArgumentError' })
})

test('a value that is unreadable, converted twice or hidden in a getter is refused', async () => {
  class Account {
    get owner() {
      return 'me'
    }
    id = 1
  }
  const small = z.number().max(100)
  for (const [field, given] of [
    [z.uuid(), 'x'],
    [z.array(z.number().transform((n) => n * 100)), [0, 12]],
    [z.number().transform(async (n) => n * 100), 12],
    [small.transform((n) => n * 100), 12],
    [z.number().transform((n) => Math.floor(n / 1000)), 12],
    [z.codec(z.int(), small, { decode: (n) => n / 100, encode: (n) => n * 100 }), 1250],
    [z.object({ id: z.int(), owner: z.string().optional() }), new Account()],
  ]) {
    const codec = z.object({ email: z.string().toLowerCase(), field })
    await assert.rejects(readBack({ email: 'Ann', field: given }, codec), {
      name: 'InvalidArgumentError',
      message: /"field/,
    })
  }
})

test('a strict codec refuses a value that would not come back, and names its field', async () => {
  class Account {
    get owner() {
      return 'me'
    }
    id = 1
  }
  const mutating = z.preprocess((given) => Object.assign(given, { n: given.n + 1 }), z.object({ n: z.int() }))
  for (const [codec, value, message] of [
    [z.object({ a: z.number().transform((n) => n * 100) }), { a: 1250 }, /field "a" .*another value/],
    [z3.object({ a: z3.number().transform((n) => n * 100) }), { a: 1250 }, /field "a" .*another value/],
    [z.object({ a: cents(z) }), { a: 0.125 }, /field "a" .*another value/],
    [z.object({ a: cents(z) }), { a: 'x' }, /field "a": .*number/],
    [z.object({ a: z.uuid() }), { a: 'x' }, /field "a": Invalid UUID/],
    [z.object({ a: z.array(z.object({})) }), { a: [{ passwordHash: 'x' }] }, /field "a\[0\]\.passwordHash" .*remove/],
    [z.object({ a: z.union([z.number(), z.bigint()]) }), { a: 5n }, /field "a" .*number instead of bigint/],
    [z.object({ a: z.any() }), { a: { $numberLong: '7' } }, /field "a" .*type label/],
    [z.object({ a: z.any() }), { a: new URL('https://example.com') }, /field "a" .*string instead of URL/],
    [z.object({ a: z.int().catch(0) }), { a: 'x' }, /field "a"/],
    [z.object({ id: z.int(), owner: z.string().optional() }), new Account(), /field "owner"/],
    [z.object({ a: mutating }), { a: { n: 1 } }, /field "a.n"/],
    [v.object({ a: v.pipe(v.string(), v.transform(Number)) }), { a: 5 }, /field "a": .*string/],
    [yup.object({ a: yup.string().trim() }), { a: ' x' }, /field "a" .*another value/],
    [yup.object({ a: yup.number().min(2) }), { a: 1 }, /field "a": /],
  ]) {
    await assert.rejects(readBack(value, strictCodec(codec)), { name: 'InvalidArgumentError', message })
  }
})

test('instances, defaults, undefined fields and recursive schemas are accepted', async () => {
  class Order {
    id = 1
    note = undefined
    get title() {
      return `order ${this.id}`
    }
  }
  const Orders = z.object({ id: z.int(), note: z.string().optional(), price: cents(z).default(1) })
  assert.deepEqual((await readBack(new Order(), Orders)).value, { id: 1, price: 1 })
  const Tree = z.object({
    n: z.bigint(),
    get children() {
      return z.array(Tree)
    },
  })
  const tree = Object.freeze({ n: 1n, children: [{ n: 2n, children: [] }] })
  assert.deepEqual((await readBack(tree, Tree)).value, tree)
  const given = { tags: ['a'] }
  await readBack(given, z.object({ tags: z.any().readonly() }))
  assert.ok(!Object.isFrozen(given.tags))
})

test('a field that the schema drops is not stored', async () => {
  const user = { name: 'Ann', password: 'secret' }
  for (const lib of [z, z3, v, yup]) {
    const name = lib.object({ name: lib.string() })
    const codec = lib.object({ users: lib.array(lib === yup ? name.noUnknown() : name) })
    assert.deepEqual((await readBack({ users: [user] }, codec)).json(), { users: [{ name: 'Ann' }] })
  }
  const name = z.object({ name: z.string() })
  for (const codec of [
    name.refine(async () => true),
    name.transform((value) => ({ ...value, nonce: Math.random() })),
    name.transform(({ name }) => ({ greeting: `Hello, ${name}` })),
  ]) {
    assert.deepEqual((await readBack(user, codec)).json(), { name: 'Ann' })
  }
  class Account {
    toJSON() {
      return user
    }
  }
  assert.deepEqual((await readBack({ toJSON: () => user }, name)).json(), { name: 'Ann' })
  function copy() {
    return { ...this }
  }
  for (const owner of [new Account(), { toJSON: () => user }, { toJSON: copy, ...user }, { ...user, toJSON: copy }]) {
    assert.deepEqual((await readBack({ owner }, z.object({ owner: name }))).json(), { owner: { name: 'Ann' } })
  }
  const hashed = name.extend({ password: z.string().optional() }).transform(({ password }) => ({
    hash: password && password + Math.random(),
  }))
  assert.deepEqual((await readBack(user, hashed)).json(), user)
  await assert.rejects(readBack(user, strictCodec(name)), /field "password"/)
  assert.deepEqual(user, { name: 'Ann', password: 'secret' })
})

test('a declared type accepts the forms of other writers, where nothing is lost', async () => {
  const cases = [
    [z.date(), '2026-01-31T14:00:00+01:00', new Date(ISO)],
    [z.date(), '2026-01-31T13:00:00', new Date(ISO)],
    [z.date(), '2026-02-30'],
    [z.bigint(), '9007199254740993', 9007199254740993n],
    [z.bigint(), 1.5],
    [z.number(), { $numberDecimal: '12.50' }, 12.5],
    [z.number(), { $numberDecimal: '0.33333333333333333333' }],
    [z.number(), '7'],
    [z.instanceof(Decimal), '12.50', new Decimal('12.50')],
    [z.instanceof(Decimal), { $numberLong: '7' }, new Decimal('7')],
    [z.instanceof(SqlDate), { $timestamp: '2026-01-31T00:00:00Z' }, new SqlDate('2026-01-31')],
    [z.instanceof(SqlDate), '2026-01-31T00:00:00.000Z', new SqlDate('2026-01-31')],
    [z.instanceof(SqlDate), { $timestamp: '2026-01-31T00:00:00.000001Z' }],
    [z.instanceof(SqlInterval), 'PT1.5S', new SqlInterval('PT1.5S')],
    [z.iso.date(), { $date: '2026-01-31' }, '2026-01-31'],
    [z.iso.datetime(), { $timestamp: FINE }, FINE],
    [z.union([z.date(), z.string()]), ISO, ISO],
  ]
  for (const [field, json, expected] of cases) {
    const record = await readBack(labelled({ field: json }), null, z.object({ field }))
    if (expected === undefined) assert.throws(() => record.value, { name: 'CodecError' })
    else assert.deepEqual(record.value, { field: expected })
  }
})

const FOREIGN = {
  day: { $date: '2026-01-31' },
  at: { $timestamp: FINE },
  time: { $time: '13:00:00.000001' },
  span: { $interval: 'P1DT1.5S' },
  price: { $numberDecimal: '12.50' },
  big: { $numberLong: '9007199254740993' },
  logo: { $binary: { base64: 'AAE=', subType: '00' } },
}
const foreign = (z, date) =>
  z.object({
    day: date,
    at: date,
    time: z.instanceof(SqlTime),
    span: z.instanceof(SqlInterval),
    price: z.instanceof(Decimal),
    big: z.bigint(),
    logo: z.instanceof(Buffer),
  })

test('values of other languages are appended again without loss', async () => {
  for (const codec of [foreign(z, z.date()), foreign(z, z.coerce.date()), foreign(z3, z3.date())]) {
    const { value } = await readBack(labelled(FOREIGN), null, codec)
    assert.deepEqual((await readBack(value, codec)).json(), FOREIGN)
    assert.deepEqual((await readBack(value, null, WITH_LABELS)).json(), FOREIGN)
    assert.deepEqual((await readBack({ at: value.at }, null, WITH_LABELS)).json(), { at: FOREIGN.at })
    value.at.setUTCMilliseconds(0)
    assert.deepEqual((await readBack(value, codec)).json().at, { $timestamp: '2026-01-31T13:00:00Z' })
  }
})

test('the classes of dates and times refuse invalid text', () => {
  for (const [Class, wrong] of [
    [SqlDate, '2026-02-30'],
    [SqlTime, '24:00:00'],
    [SqlInterval, 'PT'],
    [SqlInterval, 5],
  ]) {
    assert.throws(() => new Class(wrong), { name: 'InvalidArgumentError' })
  }
})

test('every value that a client returns finds its record as a parameter', async () => {
  const codec = foreign(z, z.date())
  await queue('found', [labelled(FOREIGN)])
  const [record] = await firstRecords('found', 1, { codec })
  await queue('copied', [record.value])
  const select = async (options) => (await client.select('SELECT * FROM found', options).all())[0]
  const rows = [record.value, record.row(), await select({ codec }), await select()]
  const finds = async (stream, name, value) => {
    const found = await client.select(`SELECT 1 AS one FROM ${stream} WHERE "${name}" = $1`, [value]).all()
    assert.equal(found.length, 1, `${name} of ${stream} as ${JSON.stringify(String(value))}`)
  }
  for (const name of Object.keys(FOREIGN)) {
    for (const row of rows) await finds('found', name, row[name])
    await finds('copied', name, record.value[name])
  }
})

test('a codec converts rows, and an invalid row ends the query after the rows before it', async () => {
  await queue(
    'rows',
    [1, 2, 'three', 4].map((n) => ({ n, price: new Decimal('1.50') })),
  )
  const sum = z.object({ total: z.instanceof(Decimal), count: z.bigint() })
  const totals = client.select('SELECT SUM(price) AS total, COUNT(*) AS count FROM rows', { codec: sum })
  assert.deepEqual(await totals.all(), [{ total: new Decimal('6.00'), count: 4n }])
  const zero = z.object({ n: z.int() }).transform(({ n }) => (n === 0 ? undefined : n))
  for await (const value of client.query('SELECT $1 AS n', [0], { codec: zero })) assert.equal(value, undefined)
  for (const codec of [z.object({ n: z.int() }), yup.object({ n: yup.number() })]) {
    const rows = await client.select('SELECT n FROM rows', { codec })
    const seen = []
    const invalid = { name: 'CodecError', message: /a row of the query is invalid: field "n"/ }
    await assert.rejects(async () => {
      for await (const { n } of rows) seen.push(n)
    }, invalid)
    assert.deepEqual(seen, [1, 2])
    await assert.rejects(rows.nextBatch(), invalid)
    await rows.close()
    assert.equal(await rows.nextBatch(), null)
  }
})

test('the encoder of a field runs whatever the other fields are', async () => {
  const secret = z.codec(z.string(), z.string(), {
    decode: (text) => text.replace(/^hidden:/, ''),
    encode: (text) => `hidden:${text}`,
  })
  const upper = z.string().transform((text) => text.toUpperCase())
  const card = z.object({ card: secret })
  for (const [codec, more, stored = more] of [
    [card.extend({ code: upper }), { code: 'x' }],
    [card.extend({ code: z.preprocess((text) => text || undefined, z.string().optional()) }), { code: 'X' }],
    [
      card.extend({ code: z.string().default('X'), n: cents(z).default(1), m: cents(z).catch(1) }),
      {},
      { code: 'X', n: 100, m: 100 },
    ],
    [card.extend({ code: z.string().default('X') }).refine(({ code }) => code.length > 0), {}, { code: 'X' }],
    [card.transform((value) => value), {}],
    [z.preprocess((value) => value, card), {}],
    [z.object({ card: secret.transform((text) => text) }), {}],
    [card.and(z.object({ code: upper })), { code: 'X' }],
    [
      z.union([z.object({ m: z.int() }), card.extend({ code: upper, n: z.int().default(1) })]),
      { code: 'X' },
      { code: 'X', n: 1 },
    ],
    [
      z.discriminatedUnion('t', [z.object({ t: z.literal(1) }), card.extend({ t: z.literal(2), code: upper })]),
      { t: 2, code: 'X' },
    ],
    [z.lazy(() => card.extend({ day: z.date() })), { day: new SqlDate('2026-01-31') }, { day: FOREIGN.day }],
  ]) {
    assert.deepEqual((await readBack({ card: '4111', ...more }, codec)).json(), { card: 'hidden:4111', ...stored })
  }
})

test('the method encode of another library is not called', async () => {
  const codec = { '~standard': { vendor: 'other', validate: (value) => ({ value }) }, encode: assert.fail }
  assert.deepEqual((await readBack({ a: 1 }, codec)).value, { a: 1 })
})

test('a number comes back exactly, or its record is invalid', async () => {
  const decimal = z.instanceof(Decimal)
  for (const [field, text, expected] of [
    [z.bigint(), '9007199254740993', 9007199254740993n],
    [z.bigint(), '1.5e30', 15n * 10n ** 29n],
    [z.bigint(), '1.0000000000000000001'],
    [z.any(), '9007199254740993', 9007199254740993n],
    [z.number(), '9007199254740993'],
    [z.number(), '123456789012345670000', 1.2345678901234567e20],
    [z.number(), '0.10000000000000001', 0.1],
    [z.string(), '"a:12345678901234567890\\""', 'a:12345678901234567890"'],
    [
      z.array(decimal),
      '[0.12345678901234567890123, -25E-3]',
      [new Decimal('0.12345678901234567890123'), new Decimal('-0.025')],
    ],
    [decimal, '1e-999'],
    [z.number(), '{"$numberLong": "100000000000000000"}', 1e17],
    [z.number(), '{"$numberDecimal": "1000000000000000000000"}', 1e21],
    [z.number(), '{"$numberLong": "9007199254740993"}'],
  ]) {
    const record = await readBack(`{"field": ${text}}`, null, z.object({ field }).and(z.object({})))
    if (expected === undefined) assert.throws(() => record.value, { name: 'CodecError' }, text)
    else assert.deepEqual(record.value, { field: expected })
  }
  const { value } = await readBack({ a: [1e-7, 1e21] }, null, z.object({ a: z.array(decimal) }))
  assert.deepEqual(value.a.map(String), ['0.0000001', '1000000000000000000000'])
})

test('a type is converted behind metadata, refinements, preprocessing and lazy schemas', async () => {
  const day = new SqlDate('2026-01-31')
  const value = { id: 1n, tags: new Set([2n]), day }
  const order = (z) => z.object({ id: z.bigint(), tags: z.set(z.bigint()), day: z.instanceof(SqlDate) })
  const Order = v.object({ id: v.bigint(), tags: v.set(v.bigint()), day: v.instance(SqlDate) })
  for (const codec of [
    order(z).extend({ day: z.instanceof(SqlDate).describe('day').meta({ title: 'day' }).refine(Boolean) }),
    order(z).extend({ day: z.custom((given) => given instanceof SqlDate) }),
    z.preprocess((given) => ({ version: 2, ...given }), order(z)),
    z.unknown().pipe(order(z)),
    z3.preprocess((given) => given, order(z3)),
    v.pipe(v.unknown(), Order),
    v.lazy((given) => ('id' in given ? Order : v.never())),
    v.lazyAsync(async () => v.objectAsync({ ...Order.entries, id: v.lazyAsync(async () => v.bigint()) })),
  ]) {
    assert.deepEqual((await readBack(value, codec)).value, value)
  }
  // A function that converts a field itself gets the native value.
  const sizes = z.preprocess((fields) => new Map(Object.entries(fields)), z.map(z.string(), z.int()))
  const codec = z.preprocess((given) => given, z.object({ id: z.bigint(), sizes }))
  assert.deepEqual((await readBack({ id: 1, sizes: { a: 1 } }, null, codec)).value, {
    id: 1n,
    sizes: new Map([['a', 1]]),
  })
  const wrong = await readBack({ id: 1, sizes: { a: 'x' } }, null, codec)
  assert.throws(() => wrong.value, { name: 'CodecError' })
})

test('a strict codec notices the loss of private state', async () => {
  class Money {
    #amount
    constructor(amount) {
      this.#amount = amount
    }
    get amount() {
      return this.#amount
    }
  }
  const money = z.codec(z.int(), z.instanceof(Money), {
    decode: (n) => new Money(n),
    encode: ({ amount }) => Math.round(amount),
  })
  const query = z.codec(z.record(z.string(), z.string()), z.instanceof(URLSearchParams), {
    decode: (fields) => new URLSearchParams(fields),
    encode: (pairs) => Object.fromEntries(pairs),
  })
  for (const [field, exact, lossy] of [
    [money, new Money(1), new Money(1.5)],
    [query, new URLSearchParams('a=1'), new URLSearchParams('a=1&a=2')],
  ]) {
    await readBack({ field: exact }, z.object({ field }))
    await assert.rejects(readBack({ field: lossy }, strictCodec(z.object({ field }))), /field "field" .*another value/)
  }
})

test('the integers of a row are appended as integers', async () => {
  const big = { $numberLong: '9007199254740993' }
  const json = { id: big, list: [big], inner: { id: big } }
  await queue('integers', [labelled(json)])
  const [[record], [row]] = [await firstRecords('integers', 1), await client.select('SELECT * FROM integers').all()]
  for (const given of [row, record.row()]) assert.deepEqual((await readBack(given, null, WITH_LABELS)).json(), json)
  assert.deepEqual((await readBack(JSON.parse(JSON.stringify(row)), null, null)).json().list, [big.$numberLong])
})

test('a parameter takes the maps and undefined fields of a record', async () => {
  const value = {
    map: new Map([
      [1, 'a'],
      [2n, 'b'],
      [true, 'c'],
    ]),
    none: undefined,
    list: [undefined],
  }
  const rows = await client.select('SELECT $1 AS v', [value]).all()
  assert.deepEqual(rows, [{ v: (await readBack(value, null, null)).json() }])
  await assert.rejects(
    client.select('SELECT $1 AS v', [
      new Map([
        [1, 1],
        ['1', 2],
      ]),
    ]),
    /two keys/,
  )
})

test('messages name the field or the misplaced argument', async () => {
  await assert.rejects(readBack({ a: [{ b: 'x' }] }, z.object({ a: z.array(z.object({ b: z.int() })) })), /"a\[0\]\.b"/)
  await assert.rejects(readBack({ a: new Set([1, 'x']) }, v.object({ a: v.set(v.number()) })), /field "a\[1\]"/)
  await assert.rejects(client.appendMany('any', [{}], { codec: z.object({}) }), /options follow the keys/)
  await assert.rejects(client.listStreams({ codec: z.object({}) }), /no option "codec"/)
  await assert.rejects(client.select('SELECT 1 AS a').all({ signal: AbortSignal.abort() }), { name: 'CancelledError' })
})
