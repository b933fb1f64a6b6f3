// Writes and relays the vectors with a schema of zod.
import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { connect, Decimal, SqlDate, SqlInterval, SqlTime } from '../../bindings-node/dist/index.js'

const { z } = createRequire(new URL('../../bindings-node/', import.meta.url))('zod')

/** The schema of each field, and the function that builds its value. */
const fields = {
  a_boolean: [z.boolean(), (text) => text === 'true'],
  a_integer: [z.bigint(), BigInt],
  a_float: [z.number(), Number],
  a_decimal: [z.instanceof(Decimal), (text) => new Decimal(text)],
  a_string: [z.string(), String],
  a_uuid: [z.uuid(), String],
  a_bytes: [z.instanceof(Uint8Array), (text) => new Uint8Array(Buffer.from(text, 'base64'))],
  a_timestamp: [z.date(), (text) => new Date(text)],
  a_wall_clock: [z.string(), String],
  a_date: [z.instanceof(SqlDate), (text) => new SqlDate(text)],
  a_time: [z.instanceof(SqlTime), (text) => new SqlTime(text)],
  a_interval: [z.instanceof(SqlInterval), (text) => new SqlInterval(text)],
}
const optional = Object.entries(fields).map(([name, [schema]]) => [name, schema.nullish()])
const codec = z.object({ n: z.int(), route: z.string(), ...Object.fromEntries(optional) })

const cases = readFileSync(0, 'utf8')
  .trimEnd()
  .split('\n')
  .map((line) => line.split('\t'))
  .map(([n, field, text, mode]) => ({ n: Number(n), field, value: fields[field][1](text), mode }))

/** The form in which two values are equal. */
const comparable = (value) =>
  value instanceof Uint8Array ? [...value] : value instanceof Date ? value.getTime() : value

async function write(client) {
  for (const { n, field, value, mode } of cases) {
    if (mode === 'build') await client.append('written', { n, route: 'node', [field]: value }, { codec })
  }
}

async function relay(client) {
  const rows = async (...statement) => (await client.select(...statement)).all()
  const read = new Map()
  for await (const batch of await client.streamReader('written', { until: 'latest', codec })) {
    for (const { value: sample } of batch) {
      const { n, field, value: expected } = cases[sample.n]
      const [value, route] = [sample[field], `${sample.route} node`]
      assert.deepEqual(comparable(value), comparable(expected))
      read.set(n, value)
      await client.append('relayed', { n, route: `${route} codec`, [field]: value }, { codec })
      await client.append('relayed', { n, route: `${route} plain`, [field]: value })
      const params = [n, `${route} insert`, value]
      await client.execute(`INSERT INTO relayed (n, route, ${field}) VALUES ($1, $2, $3)`, params)
    }
  }
  for (const { n, field } of cases) {
    const select = `SELECT ${field} AS v FROM written WHERE n = ${n} AND route = 'python'`
    const [returned] = await rows(select)
    for (const parameter of [read.get(n), returned.v]) {
      const found = await rows(`SELECT n FROM written WHERE route = 'python' AND ${field} = $1`, [parameter])
      assert.deepEqual(found, [{ n }], `case ${n} with ${String(parameter)}`)
    }
    const found = await rows(`SELECT n FROM relayed WHERE route LIKE 'python node %' AND ${field} = $1`, [read.get(n)])
    assert.deepEqual(found, [{ n }, { n }, { n }], `case ${n}`)
  }
}

const client = await connect(process.env.HSTREAM_URL)
await { write, relay }[process.argv[2]](client)
await client.close()
