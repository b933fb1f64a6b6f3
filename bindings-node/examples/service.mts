/**
 * A web service that stores events: `POST /customers/ID/events` with a JSON object. It responds once the event is on
 * the server's disk.
 */
import express from 'express'
import { connect, HStreamError } from 'hstreamdb'

const client = await connect(process.env.HSTREAM_URL ?? 'hstream://127.0.0.1:6570')
await client.createQueue('events', { orderByKey: true })
const producer = await client.producer('events', { compression: 'gzip' })

const app = express()
app.post('/customers/:id/events', express.json(), async (request, response) => {
  try {
    // The events of one customer stay in order because they have the same key.
    const id = await producer.append(request.body, { key: request.params.id, signal: AbortSignal.timeout(10_000) })
    response.status(201).json({ id })
  } catch (error) {
    if (!(error instanceof HStreamError)) throw error
    // A retry could store the event twice.
    const status = error.kind === 'invalid_argument' ? 400 : 503
    response.status(status).json({ error: error.message, mayBeStored: error.mayHaveBeenApplied })
  }
})

const listener = app.listen(Number(process.env.PORT ?? 8080), () => {
  const address = listener.address()
  console.log(`listening on port ${typeof address === 'object' ? address?.port : address}`)
})
process.once('SIGTERM', () => {
  // Finish the requests in progress first. Closing the client then flushes their records.
  listener.close(() => void client.close())
})
