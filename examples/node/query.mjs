// Prints the first three large orders that a SQL push query finds. Run produce.mjs first.
import { connect } from 'hstreamdb'

const url = process.env.HSTREAM_URL ?? 'hstream://127.0.0.1:6570'
// Without `START = EARLIEST`, the query would see only new records.
const sql = 'SELECT item, quantity FROM example_orders WHERE quantity > 5 EMIT CHANGES WITH (START = EARLIEST)'

const client = await connect(url)
let count = 0
// A push query runs until you leave the loop.
for await (const { item, quantity } of await client.query(sql)) {
  console.log(`large order: ${quantity} ${item}`)
  if (++count === 3) break
}
await client.close()
