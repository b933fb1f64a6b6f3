// Starts a test server and checks that an order survives a crash.
import assert from 'node:assert/strict'
import { connect } from 'hstreamdb'
import { startServer } from 'hstreamdb/testing'

const stream = 'example_orders'

// The server uses a free port and a temporary directory.
const server = await startServer()
const client = await connect(server.url)
await client.createStream(stream)
const producer = await client.producer(stream)
await producer.append('2 apples', { key: 'alice' })

await server.kill()
await server.restart()

// The client reconnects automatically.
const payloads = []
const reader = await client.streamReader(stream, { until: 'latest' })
for await (const record of reader.records()) payloads.push(record.payload.toString())
assert.deepEqual(payloads, ['2 apples'])

await client.close()
await server.stop()
console.log('the order survived a crash')
