// Appends, consumes and acknowledges with this package. Arguments: module of the package, url, records, size.
import { pathToFileURL } from 'node:url'

import { CALL, Received, Window, measure, payloads } from './work.mjs'

/** Records of a first, unreported run, in which V8 compiles the code. */
const WARM_UP = 100 * CALL
/** Limit for pending batches. The yardstick has only the limits of flow control. */
const PENDING_BYTES = 8 << 20

const [home, url, ...numbers] = process.argv.slice(2)
const [total, size] = numbers.map(Number)
const { connect } = await import(pathToFileURL(home))
const records = payloads(total, size)
const client = await connect(url)
const found = {}

async function run(way, count) {
  const stream = `node-${way}-${Date.now()}`
  await client.createStream(stream)
  await client.createSubscription(stream, stream)
  found[way] = await measure(count, async () => {
    const producer = await client.producer(stream)
    const window = new Window(way === 'append' ? undefined : Math.ceil(PENDING_BYTES / (CALL * size)))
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
  await client.deleteSubscription(stream, { force: true })
  await client.deleteStream(stream)
}

// The last run gives the figure for consuming. As in the yardstick, it reads the records that were appended in batches.
for (const count of [Math.min(WARM_UP, total), total]) {
  for (const way of ['append', 'append_buffered']) await run(way, count)
}
await client.close()
console.log(JSON.stringify(found))
