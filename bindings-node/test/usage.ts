// Code that the declarations must accept or reject. It is compiled but never run.
import {
  connect,
  Decimal,
  setLogger,
  SqlDate,
  SqlTime,
  type Rows,
  type Codec,
  type Consumer,
  type Producer,
  NotFoundError,
  RecordId,
  StreamPosition,
  type HandlerContext,
  type HStreamClient,
  type NodeFailure,
  type ReceivedRecord,
} from 'hstreamdb'
import { testRecord } from 'hstreamdb/testing'
import type { BufferWriter } from 'protobufjs'
import * as v from 'valibot'
import { z } from 'zod'

interface Ride {
  km: number
  customer?: string
}

export async function usage(): Promise<void> {
  await using client = await connect('hstream://localhost', { requestTimeoutMs: 1000, signal: AbortSignal.timeout(1) })
  await client.createStream('s', { shardCount: 2 })
  await connect('hstream://localhost', { edition: 2028 })
  // A value that may be undefined, such as an environment variable.
  const shardCount: number | undefined = undefined
  await client.createStream('s', { shardCount, timeoutMs: undefined })
  // @ts-expect-error an option that does not exist
  await client.createStream('s', { shards: 2 })
  await using producer = await client.producer('s', { compression: 'zstd', whenFull: 'fail' })
  // @ts-expect-error not a compression
  await client.producer('s', { compression: 'lz4' })
  const id: RecordId = await producer.append({ json: true }, { key: 'k' })
  const ride: Ride = { km: 12 }
  await producer.append(ride, { key: ride.customer })
  // @ts-expect-error the promise must be awaited first
  await producer.append(Promise.resolve(ride))
  // @ts-expect-error a list is not a record
  await producer.append([ride])
  const ids: RecordId[] = await producer.appendMany(['a', Buffer.from('b')], ['k', 'k'])
  const shard: bigint = ids[0]?.shardId ?? id.shardId
  for await (const batch of await client.consumer('sub', { ackMaxAgeMs: 10 })) {
    for (const record of batch) use(record)
    batch.ack()
  }
  for await (const batch of await client.shardReader('s', shard, { from: id })) use(...batch.records)
  for await (const row of await client.query('SELECT a FROM s', { timeoutMs: 1000 })) use(row['a'])
  for await (const row of client.query('SELECT a FROM s WHERE a > $1', [1n])) use(row['a'])
  use((await client.query('SELECT $day AS day', { day: new Date() }).all()).length)
  use((await client.query('SELECT 1', { onWarning: ({ rows }) => use(rows + 1) })).columns.join())
  await client.trimShard('s', shard, id)
  await client.trimStream('s', new Date())
  const trimmed: RecordId[] = await client.trimShards('s', [await client.tailRecordId('s', shard)])
  const { offset, checkpoints } = await client.getSubscription('sub')
  console.log(trimmed, offset === 'latest', checkpoints.get(shard), (await client.listConsumers('sub'))[0]?.userAgent)
  try {
    await client.deleteStream('s')
  } catch (error) {
    if (error instanceof NotFoundError) console.log(error.kind, error.node)
  }
}

/** Names, arguments and results of the first release. */
export async function released(client: HStreamClient): Promise<void> {
  await client.deleteStream('s', { force: true, ignoreMissing: true })
  await client.deleteSubscription('sub', { force: true })
  const names: string[] = (await client.listStreams({ prefix: 's' })).map(({ name }) => name)
  const subscriptions: string[] = (await client.listSubscriptions({ prefix: 's' })).map(({ stream }) => stream)
  const metrics: Record<string, number> = client.metrics()
  const { acknowledged, failed, unresolved } = await (await client.producer('s')).close({ timeoutMs: 1 })
  const { unsentAcks, clean } = await (await client.consumer('sub')).stop({ timeoutMs: 1 })
  const seconds: number[] = [(await client.getStream('s')).backlogDurationSecs, acknowledged, failed, unresolved]
  console.log(names, subscriptions, metrics, seconds, unsentAcks, clean, await client.echo('x'))
}

export async function managing(client: HStreamClient): Promise<void> {
  const info = await client.createConnector('c', 'sink', 'mysql', { table: 't' }, { timeoutMs: 60_000 })
  const state: 'creating' | 'running' | string = info.state
  // @ts-expect-error not a kind of connector
  await client.createConnector('c', 'both', 'mysql', '{}')
  const rates: number[] | undefined = await client.streamTimeSeries('n:1', 'append_in_bytes', 's', [60])
  const failures: NodeFailure[] = (await client.getStatsAllNodes(['stream.append_total'])).failures
  const failed: string[] = failures.map(({ node, error }) => `${node}: ${error.kind}`)
  await client.registerSchema({
    owner: 's',
    columns: [{ index: 0, name: 'a', dataType: 'INTEGER', nullable: false, hidden: false }],
  })
  // @ts-expect-error a reader on the server has a timeout of its own, and no prefetch
  await client.createShardReader('s', 1n, { prefetchBytes: 1 })
  // @ts-expect-error a shard id is not a number: it may need all 64 bits
  await client.listShards('s').then(([shard]) => client.trimShard('s', Number(shard?.id), 'latest'))
  console.log(state, rates, failed)
}

export async function queueing(client: HStreamClient): Promise<void> {
  const consumer = await client.consumer('sub', { leaseMs: 10_000, autoExtendMs: 60_000 })
  await consumer.runRecords((record) => record.postpone(1000), { concurrency: 8 })
  for await (const batch of consumer) {
    batch.extend()
    consumer.extend(batch.ids)
    consumer.postpone(batch.records, 1000)
    // @ts-expect-error the delay has no default
    batch.postpone()
  }
}

export async function running(client: HStreamClient): Promise<void> {
  const consumer = await client.consumer('sub')
  consumer.on('redelivered', ({ records, acked }) => console.log(records - acked))
  // @ts-expect-error an event that does not exist
  consumer.on('redelivery', () => undefined)
  client.on('nodeStateChanged', ({ node, before }) => console.log(node.address, before === 'dead'))
  const handler = async (record: ReceivedRecord, { signal, tries }: HandlerContext) => use(record, signal, tries)
  await consumer.runRecords(handler, { concurrency: 2, onFailure: ({ tries }) => (tries < 3 ? 100 : 'skip') })
  // @ts-expect-error no such action
  await consumer.run(() => undefined, { onError: 'ignore' })
  const position: StreamPosition = (await client.streamReader('s')).position
  const reader = await client.streamReader('s', { from: position })
  const payloads: string[] = (await reader.read(3)).flatMap((batch) => batch.records.map(({ key }) => key))
  console.log(payloads, position.lastRead(1n)?.batchId)
}

export async function typed(client: HStreamClient): Promise<void> {
  const Order = z.object({ quantity: z.int(), price: z.instanceof(Decimal), tags: z.array(z.string()).default([]) })
  const order = { quantity: 1, price: new Decimal('1.50'), tags: [] }
  const producer: Producer<z.infer<typeof Order>> = await client.producer('s', { codec: Order })
  const inferred = await client.producer('s', { codec: Order })
  await inferred.appendMany([order, testRecord('forwarded')])
  // @ts-expect-error a field is missing
  await inferred.append({ quantity: 1 })
  // @ts-expect-error a typed producer takes no text
  await inferred.append('order')
  producer.toWritable({ key: ({ price }) => price.digits })
  use((await client.producer('s')).toWritable({ key: (payload: { customer: string }) => payload.customer }))
  // @ts-expect-error: a time is no date.
  new SqlTime('06:00:00') satisfies SqlDate

  const consumer = (await client.consumer('sub', { codec: Order })).stopOnSignal()
  await consumer.runRecords(({ value }) => use(value.tags.join(), value.quantity.toFixed()), {
    onError: 'reject',
    onFailure: ({ error }) => console.error(error),
  })
  // @ts-expect-error a field that does not exist
  await consumer.run((batch) => batch.records[0]?.value.amount)
  const untyped: Consumer = consumer
  // @ts-expect-error without a codec, the value is unknown
  await untyped.runRecords(({ value }) => value.quantity)

  const schema = v.object({ km: v.pipe(v.string(), v.transform(Number)) })
  for await (const [ride] of await client.streamReader('s', { codec: schema })) use(ride?.value.km.toFixed())
  const own: Codec<Ride> = { encode: (ride) => ride, decode: (payload) => ({ km: Number(payload) }) }
  use((await (await client.polledReader('s', 1n, { codec: own })).read())[0]?.records[0]?.value.km.toFixed())
  const protobuf = { encode: (_: Ride) => ({}) as BufferWriter, decode: (_: Uint8Array): Ride => ({ km: 1 }) }
  use((await (await client.consumer('sub', { codec: protobuf })).nextBatch())?.records[0]?.value.km.toFixed())
  // @ts-expect-error not a codec
  await client.consumer('sub', { codec: JSON })
  setLogger(console, { level: 'debug' })
}

export async function typedCalls(client: HStreamClient): Promise<void> {
  const Total = z.object({ day: z.instanceof(SqlDate), total: z.bigint() })
  const total = { day: new SqlDate('2026-01-31'), total: 1n }
  await client.append('s', total, { codec: Total, key: 'k' })
  await client.appendMany('s', [total], null, { codec: Total, attributes: [{ via: 'web' }] })
  // @ts-expect-error a field is missing
  await client.append('s', { total: 1n }, { codec: Total })
  // @ts-expect-error a field is missing
  await client.appendMany('s', [{ total: 1n }], null, { codec: Total })
  for await (const row of client.query('SELECT 1', { codec: Total })) use(row.day.text)
  const rows: Rows<z.infer<typeof Total>> = await client.select('SELECT $1', [total.day], { codec: Total })
  const rides: Ride[] = await client.select<Ride>('SELECT km FROM s').all()
  // @ts-expect-error without a type, a column is unknown
  use(rows, rides, (await client.select('SELECT km FROM s').all())[0]?.km.toFixed())
  use((await client.producer('s', { codec: Total })).toWritable({ sequence: ({ total }) => total }))
  await (
    await client.consumer('sub')
  ).runRecords((record) => {
    try {
      use(record.attribute('via')?.length, record.publishTime.getTime())
    } catch (error) {
      record.reject(error)
    }
  })
}

export async function statements(client: HStreamClient): Promise<void> {
  const codec = z.object({ km: z.number() })
  const { rows, rowCount } = await client.execute('SELECT $1 AS km', [1], { codec })
  use(rows[0]?.km.toFixed(), rowCount?.toFixed(), (await client.execute<Ride>('SELECT 1 AS km')).rows[0]?.km.toFixed())
  // @ts-expect-error without a type, a column is unknown
  use((await client.execute('SELECT 1 AS km')).rows[0]?.km.toFixed())
  use((await client.execute('DELETE FROM t RETURNING km', [], { codec })).rows[0]?.km.toFixed())
  for await (const { value } of (await client.streamReader('s', { codec })).records()) use(value.km.toFixed())
}

function use(..._anything: unknown[]): void {}
