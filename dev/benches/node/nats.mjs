// Runs the workload with the NATS JetStream client. Arguments: folder with its packages, url, records, size.
import { createRequire } from 'node:module'
import path from 'node:path'
import { pathToFileURL } from 'node:url'

import { CALL, Received, Window, measure, payloads } from './work.mjs'

const [home, url, ...numbers] = process.argv.slice(2)
const [count, size] = numbers.map(Number)
const require = createRequire(pathToFileURL(path.join(home, 'x.js')))
const { connect } = require('@nats-io/transport-node')
const { AckPolicy, jetstream, jetstreamManager } = require('@nats-io/jetstream')
const records = payloads(count, size)
const connection = await connect({ servers: url })
const manager = await jetstreamManager(connection)
const js = jetstream(connection)
const name = `node-${Date.now()}`
await manager.streams.add({ name, subjects: [name], storage: 'file' })
await manager.consumers.add(name, { durable_name: name, ack_policy: AckPolicy.Explicit, max_ack_pending: 10_000 })

const append = await measure(count, async () => {
  const window = new Window()
  for (let start = 0; start < count; start += CALL) {
    await window.add(records(start, start + CALL).map((record) => js.publish(name, record)))
  }
  await window.end()
})
const received = new Received(count, size)
const consume = await measure(count, async () => {
  const messages = await (await js.consumers.get(name, name)).consume({ max_messages: 5_000 })
  for await (const message of messages) {
    received.add(message.data)
    message.ack()
    if (received.isComplete) break
  }
  await connection.flush()
})
received.check()
await manager.streams.delete(name)
await connection.close()
console.log(JSON.stringify({ append, consume }))
