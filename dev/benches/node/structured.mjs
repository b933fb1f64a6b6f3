// Appends and consumes objects, as structured records and as JSON text. Arguments: module of the package, url, records.
import { pathToFileURL } from 'node:url'

import { ReceivedOrders, appendAll, withOrders } from './orders.mjs'
import { measure } from './work.mjs'

const [home, url, count] = process.argv.slice(2)
const { connect } = await import(pathToFileURL(home))
const client = await connect(url)

const FORMATS = {
  '': { encode: (order) => order, decode: (record) => record.json() },
  json_: { encode: (order) => JSON.stringify(order), decode: (record) => JSON.parse(record.payload.toString()) },
}
let streams = 0

/** Appends the orders to a new stream and consumes them. Returns both measurements. */
async function roundTrip(orders, append, decode) {
  const stream = `node-structured-${Date.now()}-${++streams}`
  await client.createStream(stream)
  await client.createSubscription(stream, stream, { offset: 'earliest' })
  const appended = await measure(orders.length, async () => {
    const producer = await client.producer(stream)
    await appendAll(orders, (some) => append(producer, some))
    await producer.close()
  })
  const received = new ReceivedOrders(orders.length)
  const read = await measure(orders.length, async () => {
    for await (const batch of await client.consumer(stream)) {
      for (const record of batch) received.add(decode(record))
      batch.ack()
      if (received.isComplete) break
    }
  })
  received.check()
  await client.deleteSubscription(stream, { force: true })
  await client.deleteStream(stream)
  return [appended, read]
}

const found = await withOrders(Number(count), async (orders) => {
  const found = {}
  for (const [prefix, { encode, decode }] of Object.entries(FORMATS)) {
    const batched = (producer, some) => [producer.appendMany(some.map(encode))]
    const singly = (producer, some) => some.map((order) => producer.append(encode(order), { key: order.user }))
    const [append, read] = await roundTrip(orders, batched, decode)
    const [single] = await roundTrip(orders, singly, decode)
    Object.assign(found, { [`${prefix}append`]: append, [`${prefix}append_single`]: single, [`${prefix}read`]: read })
  }
  return found
})
await client.close()
console.log(JSON.stringify(found))
