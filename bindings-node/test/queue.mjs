// A server and a client for one test file, with streams that have a subscription and a dead-letter stream.
import { after, before } from 'node:test'

import { connect } from '../dist/index.js'
import { binding } from '../dist/native.js'
import { testRecord } from '../dist/testing.js'
import { HANG_MS } from './deadlines.mjs'
import { startServer } from './server.mjs'

export let server
export let client

before(async () => {
  server = await startServer()
  client = await connect(server.url)
})
after(async () => {
  await client?.close()
  await server?.stop()
})

/** A stream and a subscription of this name, with one batch of these payloads. Dead letters go to `NAME-dead`. */
export async function queue(name, payloads = [], options = {}) {
  await client.createStream(name)
  await client.createStream(`${name}-dead`)
  const deadLetters = { deadLetterStream: `${name}-dead`, maxDeliveries: 10 }
  await client.createSubscription(name, name, { ...deadLetters, ...options })
  if (payloads.length > 0) await client.appendMany(name, payloads)
}

/** Returns a record to forward that has these stored forms, which an append of the object would refuse. */
export function labelled(json) {
  return Object.assign(testRecord({}), { payload: binding.hrecordPayload(JSON.stringify(json)) })
}

/** Payloads of a stream as text. */
export async function stored(stream) {
  const payloads = []
  for await (const batch of await client.streamReader(stream, { until: 'latest' })) {
    payloads.push(...batch.records.map(({ payload }) => payload.toString()))
  }
  return payloads
}

/** Waits for the first `count` records of a stream. */
export async function firstRecords(stream, count, options) {
  const reader = await client.streamReader(stream, { timeoutMs: HANG_MS, ...options })
  return reader.toReadable().take(count).toArray()
}

/** Waits for `count` dead letters, and returns the payload and the reason of each. */
export async function rejected(name, count) {
  const records = await firstRecords(`${name}-dead`, count)
  return records.map(({ payload, attributes }) => [String(payload), attributes['dead-letter-reason']])
}

/** A reader's codec. With any codec, `json` returns the stored form of a record. */
export const WITH_LABELS = { encode: (value) => value, decode: (value) => value }

let valueStreams = 0

/** Appends one value with the codec `writer`, and reads the record with `reader`. */
export async function readBack(value, writer, reader = writer) {
  const stream = `values-${(valueStreams += 1)}`
  await client.createStream(stream)
  await client.append(stream, value, { codec: writer ?? undefined })
  return (await firstRecords(stream, 1, { codec: reader }))[0]
}
