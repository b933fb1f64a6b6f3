// Writes and reads with old and new schemas of zod. `expected.py` describes them.
import { createRequire } from 'node:module'
import { CodecError, connect, Decimal } from '../../../bindings-node/dist/index.js'

const { z } = createRequire(new URL('../../../bindings-node/', import.meta.url))('zod')

const at = '2026-02-01T04:30:00Z'
const [id, text, optional] = [z.int(), z.string(), z.string().optional()]
const event = (type, fields) => z.object({ type: z.literal(type), id, ...fields })
const events = (...members) => [z.discriminatedUnion('type', members), (value) => `${value.type} ${value.id}`]

/** The codec of each model, and the summary of a value if that is not its id. */
const models = {
  old_order: [z.object({ id, fax: optional }), (order) => `${order.id} ${order.fax ?? '-'}`],
  new_order: [
    z.object({ id, currency: text.default('EUR'), note: optional }),
    (order) => `${order.id} ${order.currency} ${order.note ?? '-'}`,
  ],
  dollar_order: [z.object({ currency: text.default('USD') }), (order) => order.currency],
  regional_order: [z.object({ region: text }), (order) => order.region],
  old_price: [z.object({ amount: z.number(), at: text }), (price) => price.amount],
  new_price: [
    z.object({ amount: z.instanceof(Decimal), at: z.date() }),
    (price) => `${price.amount} ${price.at / 1000}`,
  ],
  created: [z.object({ id })],
  old_event: events(event('Created'), event('Cancelled')),
  new_event: events(event('Created', { coupon: optional }), event('Cancelled'), event('Refunded')),
  untagged_event: [z.union([z.object({ id, coupon: optional }), z.object({ id })])],
  old_payment: [z.object({ id, method: z.union([z.object({ number: text }), z.object({ note: optional })]) })],
  new_payment: [z.object({ id, method: z.object({ code: text }) })],
}

const values = [
  ['old_order', { id: 1, fax: '123' }],
  ['new_order', { id: 2 }],
  ['old_price', { amount: 12.5, at }],
  ['new_price', { amount: new Decimal('12.5'), at: new Date(at) }],
  ['created', { id: 1 }],
  ['old_event', { type: 'Created', id: 1 }],
  ['old_event', { type: 'Cancelled', id: 2 }],
  ['new_event', { type: 'Created', id: 1, coupon: 'X' }],
  ['new_event', { type: 'Refunded', id: 3 }],
  ['new_payment', { id: 1, method: { code: 'G' } }],
]

async function read(client, reading) {
  const [stream, model] = reading.split(':')
  const [codec, summary = (value) => value.id] = models[model]
  for await (const batch of await client.streamReader(stream, { until: 'latest', codec })) {
    for (const record of batch) {
      try {
        console.log(`${reading} ${summary(record.value)}`)
      } catch (error) {
        if (!(error instanceof CodecError)) throw error
        console.log(`${reading} invalid`)
      }
    }
  }
}

const client = await connect(process.env.HSTREAM_URL)
const readings = process.argv.slice(2)
if (readings.length === 0) {
  for (const [stream, value] of values) await client.append(stream, value, { codec: models[stream][0] })
}
for (const reading of readings) await read(client, reading)
await client.close()
