// Appends five orders to a stream.
import { connect } from 'hstreamdb'

const url = process.env.HSTREAM_URL ?? 'hstream://127.0.0.1:6570'
const stream = 'example_orders'
const orders = [
  [1, 'alice', 'apples', 2],
  [2, 'bob', 'pears', 6],
  [3, 'alice', 'plums', 9],
  [4, 'carol', 'lemons', 3],
  [5, 'bob', 'figs', 8],
]

const client = await connect(url)
await client.createStream(stream)

const producer = await client.producer(stream)
// `append` queues a record, so the producer can batch it with the next ones.
// Records with the same key stay in order.
const appends = orders.map(([number, customer, item, quantity]) =>
  producer.append({ number, item, quantity }, { key: customer }),
)
// Each promise resolves to the record's id when the server has stored the record.
const ids = await Promise.all(appends)

console.log(`appended ${ids.length} orders`)
await client.close()
