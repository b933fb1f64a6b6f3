// Handles the first five orders through a subscription. Run produce.mjs first.
import { connect } from 'hstreamdb'

const url = process.env.HSTREAM_URL ?? 'hstream://127.0.0.1:6570'
const stream = 'example_orders'
const subscription = 'example_billing'
const lastOrder = 5

const client = await connect(url)
// A subscription remembers its acknowledgements. Recreate it so that every run starts at the first order.
if (await client.subscriptionExists(subscription)) await client.deleteSubscription(subscription, { force: true })
await client.createSubscription(subscription, stream)

const consumer = await client.consumer(subscription)
// The consumer acknowledges each record when the handler returns.
await consumer.runRecords(async (record) => {
  const order = record.value
  console.log(`billing ${record.key} for ${order.quantity} ${order.item}`)
  if (order.number === lastOrder) await consumer.stop()
})
await client.close()
