// Runs the workload of workers.mjs with a pull consumer of nats.js. Arguments: folder with its packages, address,
// stream, records.
import { createRequire } from 'node:module'
import path from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { pathToFileURL } from 'node:url'

import { Tally, WORKERS_WINDOW, measure } from './work.mjs'

/** Messages per pull request. */
const FETCH = 5_000

const [home, address, stream, records] = process.argv.slice(2)
const count = Number(records)
const require = createRequire(pathToFileURL(path.join(home, 'x.js')))
const { connect, nanos } = require('@nats-io/transport-node')
const { AckPolicy, jetstream, jetstreamManager } = require('@nats-io/jetstream')
const connection = await connect({ servers: address })
const manager = await jetstreamManager(connection)
const name = `node-${Date.now()}`
await manager.consumers.add(stream, {
  durable_name: name,
  ack_policy: AckPolicy.Explicit,
  ack_wait: nanos(600_000),
  max_ack_pending: WORKERS_WINDOW,
})

const tally = new Tally(count)
const consume = await measure(count, async () => {
  const consumer = await jetstream(connection).consumers.get(stream, name)
  // A callback is faster than the iterator.
  const messages = await consumer.consume({
    max_messages: FETCH,
    callback: (message) => {
      const isLast = tally.add(message.data)
      message.ack()
      if (isLast) messages.stop()
    },
  })
  await messages.closed()
  while ((await consumer.info()).num_ack_pending > 0) await sleep(1)
})
tally.check()
await connection.close()
console.log(JSON.stringify({ consume }))
