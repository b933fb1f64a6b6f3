// Appends and consumes objects, as structured records and as JSON text, without and with zod.
// Arguments: module of the package, url, records.
import { createRequire } from 'node:module'
import { pathToFileURL } from 'node:url'

import { ReceivedOrders, appendAll, withOrders } from './orders.mjs'
import { measure } from './work.mjs'

const [home, url, count] = process.argv.slice(2)
const { connect } = await import(pathToFileURL(home))
const client = await connect(url)

const { z } = createRequire(pathToFileURL(home))('zod')
const Order = z.object({
  id: z.int(),
  user: z.string(),
  item: z.string(),
  price: z.number(),
  quantity: z.int(),
  paid: z.boolean(),
})

const FORMATS = {
  '': { encode: (order) => order, decode: (record) => record.value },
  json_: { encode: (order) => JSON.stringify(order), decode: (record) => JSON.parse(record.payload.toString()) },
}
/** These append only in calls. */
const TYPED_FORMATS = {
  codec_: { codec: Order, encode: (order) => order, decode: (record) => record.value },
  library_: {
    encode: (order) => JSON.stringify(order),
    decode: (record) => Order.parse(JSON.parse(record.payload.toString())),
  },
}
let streams = 0

/** Appends the orders to a new stream and consumes them. Returns both measurements. */
async function roundTrip(orders, append, { decode, codec }) {
  const stream = `node-structured-${Date.now()}-${++streams}`
  await client.createStream(stream)
  await client.createSubscription(stream, stream)
  const appended = await measure(orders.length, async () => {
    const producer = await client.producer(stream, { codec })
    await appendAll(orders, (some) => append(producer, some))
    await producer.close()
  })
  const received = new ReceivedOrders(orders.length)
  const read = await measure(orders.length, async () => {
    for await (const batch of await client.consumer(stream, { codec })) {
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
  for (const [prefix, format] of Object.entries({ ...FORMATS, ...TYPED_FORMATS })) {
    const { encode } = format
    const batched = (producer, some) => [producer.appendMany(some.map(encode))]
    const singly = (producer, some) => some.map((order) => producer.append(encode(order), { key: order.user }))
    ;[found[`${prefix}append`], found[`${prefix}read`]] = await roundTrip(orders, batched, format)
    if (prefix in FORMATS) [found[`${prefix}append_single`]] = await roundTrip(orders, singly, format)
  }
  return found
})
await client.close()
console.log(JSON.stringify(found))
