// Counts the stored orders with SQL, and follows a query until it has three large ones. Run produce.mjs first.
import { connect } from 'hstreamdb'

const url = process.env.HSTREAM_URL ?? 'hstream://127.0.0.1:6570'
const totals = 'SELECT COUNT(*) AS orders, SUM(quantity) AS items FROM example_orders'
// Without `START = EARLIEST`, the query would see only new records. Without `LIMIT`, it would run until you close it.
const large =
  'SELECT item, quantity FROM example_orders WHERE quantity > $1 EMIT CHANGES LIMIT 3 WITH (START = EARLIEST)'

const client = await connect(url)
const { rows } = await client.execute(totals)
const [{ orders, items }] = rows
console.log(`${orders} orders with ${items} items`)

for await (const { item, quantity } of client.query(large, [5])) {
  console.log(`large order: ${quantity} ${item}`)
}
await client.close()
