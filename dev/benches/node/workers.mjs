// Consumes a stream with an empty handler. Arguments: module of the package, url, stream, records.
import { pathToFileURL } from 'node:url'

import { Tally, WORKERS_WINDOW, measure } from './work.mjs'

const [home, url, stream, records] = process.argv.slice(2)
const count = Number(records)
const { connect } = await import(pathToFileURL(home))
const client = await connect(url)
const subscription = `node-${Date.now()}`
await client.createSubscription(subscription, stream, { maxUnackedRecords: WORKERS_WINDOW })

const tally = new Tally(count)
const consume = await measure(count, async () => {
  const consumer = await client.consumer(subscription)
  const handle = (record) => {
    if (tally.add(record.payload)) consumer.stop()
  }
  await consumer.runRecords(handle, { onError: 'stop' })
  const { clean, unsentAcks } = await consumer.stop()
  if (!clean || unsentAcks > 0) throw new Error('the server did not confirm all acks')
})
tally.check()
await client.deleteSubscription(subscription, { force: true })
await client.close()
console.log(JSON.stringify({ consume }))
