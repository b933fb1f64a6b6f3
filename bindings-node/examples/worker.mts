/**
 * Handles the service's events, several customers at a time. You can start any number of workers; they share the
 * queue, and each customer's events stay in order.
 */
import { connect } from 'hstreamdb'

interface Event {
  amount: number
}

const client = await connect(process.env.HSTREAM_URL ?? 'hstream://127.0.0.1:6570')
await client.createQueue('events', { orderByKey: true })
const consumer = await client.consumer('events')
consumer.on('reconnecting', ({ error }) => console.error(`connection lost: ${error.message}`))
consumer.stopOnSignal()

// Runs until the consumer is stopped. An event is acknowledged when its handler returns. A failed event is retried with
// growing delays, and the customer's later events wait for it.
await consumer.runRecords(
  async (record) => {
    const { amount } = record.value as Event
    console.log(`${record.key} owes ${amount}`)
  },
  { concurrency: 4 },
)
await client.close()
