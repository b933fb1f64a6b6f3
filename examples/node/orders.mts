// An order service: writes an invoice for each order, and moves bad orders to a dead-letter stream. Runs until SIGTERM.
// It needs `npm install zod @opentelemetry/api @opentelemetry/sdk-trace-node`.
import { ConsoleSpanExporter, NodeTracerProvider, SimpleSpanProcessor } from '@opentelemetry/sdk-trace-node'
import { connect, Decimal } from 'hstreamdb'
import { z } from 'zod'

const terms = { quantity: z.int(), price: z.instanceof(Decimal), placed_at: z.date() }
const Order = z.object({ id: z.uuid(), customer: z.string(), ...terms })
const Invoice = z.object({ order_id: z.uuid(), ...terms })

const traces = new NodeTracerProvider({ spanProcessors: [new SimpleSpanProcessor(new ConsoleSpanExporter())] })
traces.register()
const client = await connect(process.env.HSTREAM_URL ?? 'hstream://127.0.0.1:6570', { tracing: true })

await client.createQueue('shop_orders')
await client.createStream('shop_invoices')

const invoices = await client.producer('shop_invoices', { codec: Invoice })
const orders = await client.consumer('shop_orders', { codec: Order })
orders.stopOnSignal()
// The queue retries a failed order. An invalid one becomes a dead letter at once.
await orders.runRecords(async (record) => {
  const { id, customer, quantity, price, placed_at } = record.value
  if (quantity <= 0) return record.reject('the quantity must be positive')
  await invoices.append({ order_id: id, quantity, price, placed_at }, { key: customer })
})
await client.close()
await traces.shutdown()
