// The Node adapter: exposes the package's public API as JSON lines.

import { createRequire } from 'node:module'
import { createInterface } from 'node:readline'
import { setTimeout as sleep } from 'node:timers/promises'
import { ClosedError, CodecError, connect, Decimal, HStreamError, RecordId } from '../../../bindings-node/dist/index.js'
import * as workers from './node-workers.mjs'

const timeoutMs = 20_000
let address, client, producer, reader, rows
const consumers = new Map()

/** Maximum wait of one poll of a server-side reader. */
const waitMs = 100

const camel = (name) => name.replace(/_([a-z0-9])/g, (_, letter) => letter.toUpperCase())
const snake = (name) => name.replace(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`)

/** Loads a development dependency of the package, when a scenario needs it. */
const require = createRequire(new URL('../../../bindings-node/', import.meta.url))

/** The schema of the typed scenarios. */
function sampleSchema() {
  const { z } = require('zod')
  return z.object({
    count: z.int(),
    big: z.coerce.bigint(),
    huge: z.coerce.bigint(),
    ratio: z.number(),
    price: z.instanceof(Decimal),
    at: z.date(),
    id: z.guid(),
    tags: z.array(z.string()),
    note: z.string().nullish(),
  })
}

/** Converts an argument's keys to camel case. The keys of a connector configuration stay unchanged. */
function given(value, name) {
  if (Array.isArray(value)) return value.map((member) => given(member))
  if (value === null || typeof value !== 'object' || name === 'config') return value
  return Object.fromEntries(Object.entries(value).map(([name, member]) => [camel(name), given(member, name)]))
}

/** Converts a result to JSON. Values that JSON lacks and integers that do not fit a double become strings. */
function plain(value) {
  if (typeof value === 'bigint') return value > 2n ** 53n ? String(value) : Number(value)
  if (value === null || typeof value !== 'object') return value
  if (value instanceof RecordId) return String(value)
  if (value instanceof HStreamError) return value.message
  // A DATE arrives as midnight UTC.
  if (value instanceof Date) return value.toISOString().replace('T00:00:00.000Z', '').replace('.000Z', 'Z')
  if (value instanceof Uint8Array) return Buffer.from(value).toString('base64')
  if (Array.isArray(value)) return value.map(plain)
  if (value instanceof Map) return Object.fromEntries([...value].map(([name, member]) => [name, plain(member)]))
  return Object.fromEntries(Object.entries(value).map(([name, member]) => [snake(name), plain(member)]))
}

/** Makes a call from the core's table. The `placed` arguments are positional, and the others go in an object. */
async function manage(client, { name, arguments: { options, ...named }, placed }) {
  const taken = placed.map((name) => given(named[name], name))
  placed.forEach((name) => delete named[name])
  return { answer: plain(await client[camel(name)](...taken, given({ ...named, ...options }))) }
}

const commands = {
  connect: async ({ url, options }) => {
    address = url
    client = await connect(url, options)
  },
  call: (command) => manage(client, command),
  together: async ({ connections, command }) => {
    const clients = await Promise.all(Array.from({ length: connections }, () => connect(address)))
    const answers = await Promise.all(clients.map((client) => answer(() => manage(client, structuredClone(command)))))
    await Promise.all(clients.map((client) => client.close({ timeoutMs })))
    return { answers }
  },
  producer: async ({ stream, options }) => void (producer = await client.producer(stream, options)),
  append: async ({ records }) => ({ ids: (await appendMany(records)).map(String) }),
  append_unawaited: async ({ records, stream, close }) => {
    const [target, ...first] = stream ? [client, stream] : [producer]
    const appends = records.map(([key, payload]) => target.append(...first, Buffer.from(payload, 'base64'), { key }))
    const [ids] = await Promise.all([Promise.all(appends), close && client.close({ timeoutMs })])
    return { ids: ids.map(String) }
  },
  append_sequenced: async ({ sequences, singly }) => {
    const payloads = sequences.map((n) => ({ n }))
    const ids = singly
      ? await Promise.all(sequences.map((n) => producer.append({ n }, { key: n, sequence: BigInt(n) })))
      : await producer.appendMany(payloads, sequences, { sequences: sequences.map(BigInt) })
    return { duplicates: ids.map((id) => id.isDuplicate) }
  },
  append_annotated: async ({ records, singly, stream }) => {
    const [target, ...first] = stream ? [client, stream] : [producer]
    const column = (name) => records.map((record) => record[name])
    const deliverAt = column('deliver_at').map((ms) => ms && new Date(Number(ms)))
    const ids = []
    if (singly) {
      for (const [index, { text, key, idempotency_key: idempotencyKey, delay_ms: delayMs }] of records.entries()) {
        ids.push(await target.append(...first, text, { key, idempotencyKey, deliverAt: deliverAt[index], delayMs }))
      }
    } else {
      const options = { idempotencyKeys: column('idempotency_key'), deliverAt, delayMs: column('delay_ms') }
      ids.push(...(await target.appendMany(...first, column('text'), column('key'), options)))
    }
    return { duplicates: ids.map((id) => id.isDuplicate) }
  },
  append_within: ({ timeout_ms }) =>
    producer.append('late', { timeoutMs: timeout_ms }).then(
      () => ({ timed_out: false }),
      (error) => ({ timed_out: error.kind === 'timeout', withdrawn: !error.mayHaveBeenApplied }),
    ),
  last_sequence: async () => ({ sequence: String(producer.lastSequence ?? 'none') }),
  integer: async ({ stream, number }) => {
    const id = await producer.append({ n: BigInt(Number(number)) === BigInt(number) ? Number(number) : BigInt(number) })
    const reader = await client.singleShardReader(stream, { from: id })
    const [record] = (await reader.nextBatch()).records
    await reader.close()
    return { number: String(BigInt(record.value.n)) }
  },
  close_producer: async ({ records, timeout_ms }) => {
    const appended = appendMany(records).then(
      (ids) => ({ ids: ids.map(String) }),
      (error) => ({ failure: failure(error) }),
    )
    const { acknowledged, failed, unresolved } = await producer.close({ timeoutMs: timeout_ms })
    return { acknowledged, failed, unresolved, ...(await appended) }
  },
  attach: async ({ subscription, consumer, options }) =>
    void consumers.set(consumer, { handle: await client.consumer(subscription, options) }),
  receive: async ({ consumer, timeout_ms, ack }) => {
    const batch = await next(consumers.get(consumer), timeout_ms)
    if (batch === 'late') return { records: [] }
    if (batch === null) throw new ClosedError('the consumer was stopped', { kind: 'closed' })
    if (ack) batch.ack()
    try {
      const delivery_count = batch.deliveryCount ?? null
      return { records: shown(batch).map((record) => ({ ...record, delivery_count })) }
    } catch (error) {
      if (!(error instanceof CodecError)) throw error
      return { records: [], unreadable: failure(error) }
    }
  },
  ack: async ({ consumer, ids }) => consumers.get(consumer).handle.ack(ids.map(RecordId.parse)),
  nack: async ({ consumer, ids, delay_ms }) => consumers.get(consumer).handle.nack(ids.map(RecordId.parse), delay_ms),
  postpone: async ({ consumer, ids, delay_ms }) =>
    consumers.get(consumer).handle.postpone(ids.map(RecordId.parse), delay_ms),
  extend: async ({ consumer, ids }) => consumers.get(consumer).handle.extend(ids.map(RecordId.parse)),
  reject: async ({ consumer, ids, reason }) => consumers.get(consumer).handle.reject(ids.map(RecordId.parse), reason),
  handle: async ({ subscription, options, script }) => {
    const consumer = await client.consumer(subscription)
    const calls = []
    const pause = () => {
      consumer.pause()
      void sleep(300).then(() => {
        calls.push('resumed')
        consumer.resume()
      })
    }
    const fail = () => {
      throw new Error('bad record')
    }
    const steps = {
      ok: () => undefined,
      fail,
      nack: (record) => record.nack(100),
      reject: (record) => record.reject('not wanted'),
      slow: () => sleep(2500),
      pause,
      pause_fail: () => fail(pause()),
      stop: () => void consumer.stop(),
      stop_fail: () => fail(consumer.stop()),
    }
    consumer.on('failure', () => undefined)
    await consumer.runRecords((record) => {
      calls.push(`${record.payload}:${record.deliveryCount ?? null}`)
      return steps[script.shift()](record)
    }, given(options))
    return { calls }
  },
  work: async ({ subscription, consumer_options, options, ...command }) =>
    workers.work(await client.consumer(subscription, given(consumer_options)), given(options), command),
  release: ({ call }) => workers.release(call),
  stop_work: workers.stop,
  events: () => ({ events: workers.events }),
  typed: async ({ from, to }) => {
    const codec = sampleSchema()
    for await (const [record] of await client.streamReader(from, { codec })) {
      const producer = await client.producer(to, { codec })
      await producer.append(record.value)
      return void (await producer.close())
    }
  },
  handle_typed: async ({ subscription, count }) => {
    const consumer = await client.consumer(subscription, { codec: sampleSchema() })
    const counts = []
    const handle = async ({ value }) => {
      if (counts.push(value.count) === count) await consumer.stop()
    }
    consumer.on('failure', () => undefined)
    await consumer.runRecords(handle, { retries: 2, onError: 'acknowledge' })
    return { counts }
  },
  trace: async ({ from, subscription, to, context }) => {
    const { NodeTracerProvider } = require('@opentelemetry/sdk-trace-node')
    new NodeTracerProvider().register()
    const traced = await connect(address, { tracing: true })
    await traced.append(from, 'request', { attributes: context })
    const consumer = await traced.consumer(subscription)
    await consumer.runRecords(async () => {
      await traced.append(to, 'reply')
      await consumer.stop()
    })
    const [reply] = (await (await traced.streamReader(to)).nextBatch()).records
    const attributes = Object.fromEntries(reply.attributes)
    await traced.close({ timeoutMs })
    const [, trace_id, , flags] = attributes.traceparent.split('-')
    return { trace_id, flags, tracestate: attributes.tracestate }
  },
  leave_in_handler: async ({ subscription, close }) => {
    const consumer = await client.consumer(subscription)
    const handled = []
    await consumer.runRecords(async (record) => {
      handled.push(record)
      await (close ? client.close() : consumer.stop())
    })
    return { records: shown({ records: handled }) }
  },
  detach: async ({ consumer }) => {
    const { clean } = await consumers.get(consumer).handle.stop({ timeoutMs })
    consumers.delete(consumer)
    return { clean }
  },
  open_reader: async ({ kind, stream, shard_id, key, options }) => {
    const open = {
      shard: () => client.shardReader(stream, BigInt(shard_id), options),
      stream: () => client.streamReader(stream, options),
      single: () => client.singleShardReader(stream, options),
      key: () => client.keyReader(stream, key, options),
      polled: () => client.polledReader(stream, BigInt(shard_id), { ...options, timeoutMs: waitMs }),
      by_id: async () => {
        const id = await client.createShardReader(stream, BigInt(shard_id), options)
        return {
          read: (maxBatches) => client.readShardReader(id, maxBatches, { waitMs }),
          close: () => client.deleteShardReader(id),
        }
      },
    }
    reader = { handle: await open[kind](), isPolled: ['polled', 'by_id'].includes(kind) }
  },
  read: async ({ timeout_ms }) => {
    if (reader.isPolled) return { records: (await reader.handle.read(10)).flatMap(shown), end: false }
    const batch = await next(reader, timeout_ms)
    if (batch === 'late') return { records: [], end: false }
    if (batch === null) return { records: [], end: true }
    return { records: shown(batch), end: false }
  },
  close_reader: async () => void (await reader.handle.close()),
  query: async ({ sql }) => void (rows = await client.query(sql)),
  rows: async ({ count, timeout_ms }) => {
    const read = []
    const iterator = rows[Symbol.asyncIterator]()
    const source = { handle: { nextBatch: () => iterator.next() } }
    const end = Date.now() + timeout_ms
    while (read.length < count) {
      const row = await next(source, end - Date.now())
      if (row === 'late' || row.done) break
      read.push(plain(row.value))
    }
    return { rows: read }
  },
  select: async ({ sql, params, stored }) => {
    const result = await (stored ? client.select(sql, params) : client.query(sql, params))
    try {
      return { rows: plain(await result.all()), columns: result.columns, records_read: result.progress?.records ?? 0 }
    } finally {
      await result.close()
    }
  },
  execute: async ({ sql }) => {
    const { rows, rowCount } = await client.execute(sql)
    return { rows: plain(rows), row_count: rowCount }
  },
  first_row: async ({ stream }) => {
    for await (const [record] of await client.streamReader(stream)) return { row: plain(record.row()) }
  },
  close_query: async () => void (await rows.close()),
  close: async () => {
    workers.release('*')
    await client.close({ timeoutMs })
  },
}

function appendMany(records) {
  const payloads = records.map(([, payload]) => Buffer.from(payload, 'base64'))
  return producer.appendMany(
    payloads,
    records.map(([key]) => key),
  )
}

/** Returns the next batch, or 'late' on timeout. A request that timed out stays pending for the next call. */
async function next(source, timeoutMs) {
  source.waiting ??= source.handle.nextBatch()
  let timer
  const late = new Promise((resolve) => (timer = setTimeout(resolve, timeoutMs, 'late')))
  try {
    const batch = await Promise.race([source.waiting, late])
    if (batch !== 'late') source.waiting = undefined
    return batch
  } catch (error) {
    source.waiting = undefined
    throw error
  } finally {
    clearTimeout(timer)
  }
}

function shown(batch) {
  return batch.records.map((record) => ({
    id: String(record.id),
    key: record.key,
    payload: Buffer.from(record.payload).toString('base64'),
  }))
}

function failure({ kind, code, sqlstate, position, mayHaveBeenApplied, message }) {
  const place = position && [position.line, position.column]
  return { kind, code, sqlstate, position: place, may_have_been_applied: mayHaveBeenApplied, message }
}

async function answer(call) {
  try {
    return { ok: (await call()) ?? {} }
  } catch (error) {
    if (!(error instanceof HStreamError)) throw error
    return { error: failure(error) }
  }
}

for await (const line of createInterface({ input: process.stdin })) {
  const { do: name, ...rest } = JSON.parse(line)
  process.stdout.write(JSON.stringify(await answer(() => commands[name](rest))) + '\n')
}
