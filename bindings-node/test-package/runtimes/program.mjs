// Uses each part of the package that depends on the runtime, and must then exit by itself.
import assert from 'node:assert/strict'
import { AsyncLocalStorage } from 'node:async_hooks'
import process from 'node:process'

import { Decimal, connect } from '../../dist/index.mjs'
import { startServer } from '../../dist/testing.js'

const server = await startServer()
const client = await connect(server.url, { tracing: true })
await client.createStream('orders')
await client.createSubscription('billing', 'orders')
const codec = { encode: (value) => value, decode: (payload) => payload }
const order = { at: new Date(), price: new Decimal('12.50'), serial: 2n ** 60n, customer: 'Zoë' }
const producer = await client.producer('orders', { codec })
await producer.append(order, { key: 'k' })
await server.restart()

const storage = new AsyncLocalStorage()
const consumer = (await client.consumer('billing', { codec })).stopOnSignal()
const seen = []
const handler = ({ key, value }, { tries }) => {
  seen.push([key, value, storage.getStore()])
  if (tries === 1) throw new Error('on purpose')
  process.kill(process.pid, 'SIGTERM')
}
await storage.run('tenant', () => consumer.runRecords(handler, { retries: 1 }))
assert.deepEqual(seen, Array(2).fill(['k', order, 'tenant']))
assert.deepEqual(await client.select('SELECT customer FROM orders').all(), [{ customer: 'Zoë' }])
await assert.rejects(client.getStream('missing'), { name: 'NotFoundError' })
await client.close()
await server.stop()

// This server must not keep the process alive.
console.log(`left ${(await startServer()).pid}`)
