/**
 * Handles the service's events, several customers at a time. You can start any number of workers; they share the
 * subscription, and each customer's events stay in order.
 */
import { connect } from 'hstreamdb'

interface Event {
  amount: number
}

const client = await connect(process.env.HSTREAM_URL ?? 'hstream://127.0.0.1:6570')
await client.createSubscription('invoices', 'events', {
  offset: 'earliest',
  shared: true,
  strictOrder: true,
  ifNotExists: true,
})
const consumer = await client.consumer('invoices')
consumer.on('reconnecting', ({ error }) => console.error(`connection lost: ${error.message}`))
consumer.stopOnSignal()

// Runs until the consumer is stopped. An event is acknowledged when its handler returns. A failed event is retried five
// times and then left for redelivery. The customer's later events wait for it.
await consumer.runRecords(
  async (record, { tries }) => {
    const { amount } = record.json() as Event
    console.log(`${record.key} owes ${amount}${tries > 1 ? ` (try ${tries})` : ''}`)
  },
  { concurrency: 4, retries: 5, expect: 'hrecord' },
)
await client.close()
