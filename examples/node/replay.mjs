// Replays the stream from its start and adds up the items of each customer. Run produce.mjs first.
import { connect } from 'hstreamdb'

const url = process.env.HSTREAM_URL ?? 'hstream://127.0.0.1:6570'
const stream = 'example_orders'

const client = await connect(url)
const totals = new Map()
// A reader needs no subscription. Without `until`, it would wait for new records.
const reader = await client.streamReader(stream, { until: 'latest' })
for await (const record of reader.records()) {
  totals.set(record.key, (totals.get(record.key) ?? 0) + record.value.quantity)
}
await client.close()

for (const customer of [...totals.keys()].sort()) {
  console.log(`${customer} ordered ${totals.get(customer)} items`)
}
