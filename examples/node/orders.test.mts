// Runs the order service as a process against a test server.
import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { randomUUID } from 'node:crypto'
import { once } from 'node:events'
import { test } from 'node:test'
import { fileURLToPath } from 'node:url'

import { connect, Decimal, type ReceivedRecord } from 'hstreamdb'
import { startServer } from 'hstreamdb/testing'
import { z } from 'zod'

const TRACE = '4bf92f3577b34da6a3ce929d0e0e4736'
const codec = z.looseObject({})
const attribute = (record: ReceivedRecord, name: string) => record.attribute(name) ?? ''

test('a good order gets an invoice in its trace, and bad orders become dead letters', async (t) => {
  const server = await startServer()
  t.after(() => server.stop())
  const client = await connect(server.url)
  await client.createQueue('shop_orders')
  await client.createStream('shop_invoices')
  const first = async (stream: string, count: number) => {
    const reader = await client.streamReader(stream, { codec, timeoutMs: 60_000 })
    return (await reader.toReadable().take(count).toArray()) as ReceivedRecord[]
  }

  const terms = { quantity: 2, price: new Decimal('12.50'), placed_at: new Date() }
  const order = { id: randomUUID(), customer: 'alice', ...terms }
  const orders = await client.producer('shop_orders', { codec })
  await orders.append(order, { attributes: { traceparent: `00-${TRACE}-00f067aa0ba902b7-01` } })
  await orders.append({ ...order, quantity: 0 })
  await client.append('shop_orders', 'not an order')

  const program = fileURLToPath(import.meta.url.replace(/\.test(\.\w+)$/, '$1'))
  const env = { ...process.env, HSTREAM_URL: server.url }
  const service = spawn(process.execPath, [...process.execArgv, program], {
    env,
    stdio: ['ignore', 'ignore', 'inherit'],
  })
  t.after(() => service.kill('SIGKILL'))

  const [invoice] = await first('shop_invoices', 1)
  assert.deepEqual([invoice.key, invoice.value], ['alice', { order_id: order.id, ...terms }])
  assert.equal(attribute(invoice, 'traceparent').split('-')[1], TRACE)
  const reasons = (await first('shop_orders-dead-letters', 2))
    .map((record) => attribute(record, 'dead-letter-reason'))
    .sort()
  assert.match(reasons[0], /^CodecError: record \S+ is invalid/)
  assert.equal(reasons[1], 'the quantity must be positive')

  service.kill('SIGTERM')
  assert.deepEqual(await once(service, 'exit'), [0, null])
  await client.close()
})
