// Smoke test of an installed package: appends a record, reads it back and prints it.
import { connect } from 'hstreamdb'

const [url, stream] = process.argv.slice(2)
const client = await connect(url)
await client.createStream(stream)
const producer = await client.producer(stream)
await producer.append(`written to ${stream}`)
await producer.close()
for await (const batch of await client.singleShardReader(stream, { until: 'latest' })) {
  for (const record of batch.records) console.log(record.payload.toString())
}
await client.close()
