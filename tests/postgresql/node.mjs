// Prints the results that node-postgres gets from the server at the given URL.
import { createRequire } from 'node:module'

const require = createRequire(new URL('../../.setup/node-postgres/', import.meta.url))
const { Pool } = require('pg')
const Cursor = require('pg-cursor')

// The driver sends each Date with the local offset.
process.env.TZ = 'America/New_York'
const pool = new Pool({ connectionString: process.argv[2], max: 1, statement_timeout: 60_000 })
const client = await pool.connect()

async function show(query, values) {
  console.log(query)
  try {
    for (const { command, rowCount, fields, rows } of [await client.query(query, values)].flat()) {
      console.log(
        command,
        rowCount,
        fields.map((field) => `${field.name}:${field.dataTypeID}`).join(),
        JSON.stringify(rows),
      )
    }
  } catch (error) {
    console.log('error', error.code ?? error)
  }
}

await show(`CREATE TABLE node_orders (id INTEGER PRIMARY KEY, total NUMERIC(10,2), weight FLOAT8, paid BOOLEAN,
  placed TIMESTAMPTZ, wall TIMESTAMP, due DATE, wait INTERVAL, tags TEXT[], extra JSONB, code BYTEA)`)
const insert = { name: 'insert', text: 'INSERT INTO node_orders VALUES ($1, $2, $3, $4, $5, $6, $7, $8, $9, $10, $11)' }
for (const id of [1, 2, 3, 3]) {
  const time = new Date(Date.UTC(2026, 0, id, 2, 30))
  await show({ ...insert }, [
    id,
    id * 1.5,
    id / 3,
    id > 1,
    time,
    time,
    time,
    '1 day 2 hours',
    ['a "b"', null],
    { n: [id] },
    Buffer.of(0, id),
  ])
}
await show('SELECT * FROM node_orders WHERE id = ANY($1) ORDER BY id LIMIT $2', [[1, 3], 5])
await show('SELECT count(*), sum(total), max(placed) FROM node_orders WHERE placed > $1', [new Date(0)])
await show('SELECT $1::int + 1, $2 AS text', [1, 'a'])
await show('SHOW statement_timeout; SELECT 1 AS one')
await show('-- nothing')
await show('SELECT $1::int; SELECT 2', [1])
await show('SELECT id FROM node_orders WHERE id = $1', ['one'])
await show('SELECT id FROM node_orders WHERE id = $1', [1, 2])

const cursor = client.query(new Cursor('SELECT id FROM node_orders WHERE id > $1 ORDER BY id', [0]))
console.log(await cursor.read(2), await cursor.read(2), await cursor.read(2))
await cursor.close()

await show('BEGIN')
await show('UPDATE node_orders SET total = total + $1 WHERE id = $2 RETURNING total', [0.25, 1])
await show('DELETE FROM node_orders WHERE paid = $1', [true])
await show('COMMIT')
await show('DROP TABLE node_orders')
client.release()
await pool.end()
