// Prints the first three large orders that a SQL push query finds. Run produce.mjs first.
import { connect } from 'hstreamdb'

const url = process.env.HSTREAM_URL ?? 'hstream://127.0.0.1:6570'
// Without `START = EARLIEST`, the query would see only new records. Without `LIMIT`, it would run until you close it.
const sql = 'SELECT item, quantity FROM example_orders WHERE quantity > $1 EMIT CHANGES LIMIT 3 WITH (START = EARLIEST)'

const client = await connect(url)
for await (const { item, quantity } of client.query(sql, [5])) {
  console.log(`large order: ${quantity} ${item}`)
}
await client.close()
