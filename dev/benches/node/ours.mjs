// Appends, consumes and acknowledges with this package. Arguments: module of the package, url, records, size.
import { pathToFileURL } from 'node:url'

import { Received, Window, measure, payloads } from './work.mjs'

/** Records per `appendMany`, as in the yardstick of the core. */
const CALL = 500

const [home, url, ...numbers] = process.argv.slice(2)
const [count, size] = numbers.map(Number)
const { connect } = await import(pathToFileURL(home))
const records = payloads(count, size)
const client = await connect(url)
const found = {}

for (const way of ['append_buffered', 'append']) {
  const stream = `node-${way}-${Date.now()}`
  await client.createStream(stream)
  await client.createSubscription(stream, stream, { offset: 'earliest' })
  found[way] = await measure(count, async () => {
    const producer = await client.producer(stream)
    const window = new Window()
    for (let start = 0; start < count; start += CALL) {
      const some = records(start, start + CALL)
      await window.add(way === 'append' ? some.map((record) => producer.append(record)) : [producer.appendMany(some)])
    }
    await window.end()
    await producer.close()
  })
  const received = new Received(count, size)
  found.consume = await measure(count, async () => {
    for await (const batch of await client.consumer(stream)) {
      for (const record of batch) received.add(record.payload)
      batch.ack()
      if (received.isComplete) break
    }
  })
  received.check()
}
await client.close()
console.log(JSON.stringify(found))
