// Tests tracing with the OpenTelemetry SDK and its in-memory exporter.
import assert from 'node:assert/strict'
import { beforeEach, test } from 'node:test'

import { SpanKind, SpanStatusCode, context, createTraceState, propagation, trace } from '@opentelemetry/api'
import { InMemorySpanExporter, NodeTracerProvider, SimpleSpanProcessor } from '@opentelemetry/sdk-trace-node'
import { z } from 'zod'

import { connect } from '../dist/index.js'
import { client as untraced, firstRecords, queue, server } from './queue.mjs'
import { runScript } from './script.mjs'

const exporter = new InMemorySpanExporter()
new NodeTracerProvider({ spanProcessors: [new SimpleSpanProcessor(exporter)] }).register()
beforeEach(() => exporter.reset())

const spans = (name) => exporter.getFinishedSpans().filter((span) => span.name === name)
const idOf = (span) => span.spanContext().spanId
const linksOf = (span) => span.links.map((link) => link.context.spanId)
const headerOf = (span) => `00-${span.spanContext().traceId}-${idOf(span)}-01`
const REMOTE = { traceId: 'a'.repeat(32), spanId: 'b'.repeat(16), traceFlags: 1 }
const TRACEPARENT = `00-${REMOTE.traceId}-${REMOTE.spanId}-01`

async function traced(t, tracing = true) {
  const client = await connect(server.url, { tracing })
  t.after(() => client.close())
  return client
}

test('one trace leads from the caller through the append and the handler to its own append', async (t) => {
  await queue('chain')
  const client = await traced(t)
  const producer = await client.producer('chain')
  const caller = trace.setSpanContext(context.active(), { ...REMOTE, traceState: createTraceState('shop=1') })
  const id = await context.with(caller, () => producer.append('order', { key: 'k', attributes: { tenant: 'x' } }))
  const consumer = await client.consumer('chain')
  let received
  await consumer.runRecords(async (record) => {
    received = record
    await new Promise(setImmediate)
    await client.append('chain-dead', 'invoice')
    await consumer.stop()
  })
  const [[send], [process], [inner]] = ['send chain', 'process chain', 'send chain-dead'].map(spans)
  assert.deepEqual(
    [send, process, inner].map((span) => [span.kind, span.spanContext().traceId, span.parentSpanContext.spanId]),
    [
      [SpanKind.PRODUCER, REMOTE.traceId, REMOTE.spanId],
      [SpanKind.CONSUMER, REMOTE.traceId, idOf(send)],
      [SpanKind.PRODUCER, REMOTE.traceId, idOf(process)],
    ],
  )
  assert.deepEqual([linksOf(process), inner.spanContext().traceState.get('shop')], [[idOf(send)], '1'])
  const attributes = { tenant: 'x', traceparent: headerOf(send), tracestate: 'shop=1' }
  assert.deepEqual(Object.fromEntries(received.attributes), attributes)
  assert.equal(trace.getSpanContext(propagation.extract(context.active(), received.attributes)).spanId, idOf(send))
  const common = (operation) => ({
    'messaging.system': 'hstreamdb',
    'messaging.operation.name': operation,
    'messaging.operation.type': operation,
    'messaging.destination.partition.id': String(id.shardId),
    'messaging.message.id': String(id),
    'messaging.message.body.size': 5,
    'messaging.hstreamdb.message.key': 'k',
  })
  assert.deepEqual(send.attributes, { ...common('send'), 'messaging.destination.name': 'chain' })
  assert.deepEqual(process.attributes, {
    ...common('process'),
    'messaging.destination.name': 'chain',
    'messaging.destination.subscription.name': 'chain',
    'server.address': '127.0.0.1',
    'server.port': Number(new URL(server.url).port),
  })
  assert.equal(send.instrumentationScope.name, 'hstreamdb')
})

test('bulk appends and batches have one span, and a forwarded record keeps its context', async (t) => {
  await queue('bulk')
  await untraced.append('bulk-dead', 'forwarded', { attributes: { traceparent: TRACEPARENT } })
  const [forwarded] = await firstRecords('bulk-dead', 1)
  const client = await traced(t)
  await (await client.producer('bulk')).appendMany(['a', forwarded, 'b'])
  const consumer = await client.consumer('bulk')
  let headers
  await trace.getTracer('test').startActiveSpan('main', () =>
    consumer.run((batch) => {
      headers = batch.records.map(({ attributes }) => attributes.traceparent)
      return consumer.stop()
    }),
  )
  const [send, process, ...others] = exporter.getFinishedSpans()
  assert.deepEqual(headers, [headerOf(send), TRACEPARENT, headerOf(send)])
  assert.deepEqual([linksOf(send), linksOf(process), others], [[REMOTE.spanId], [idOf(send), REMOTE.spanId], []])
  assert.equal(process.parentSpanContext, undefined)
  for (const span of [send, process]) assert.equal(span.attributes['messaging.batch.message_count'], 3)
})

test('failed appends, invalid records and each failed attempt have an error status', async (t) => {
  await queue('errors')
  const client = await traced(t)
  await assert.rejects(client.appendMany('missing', ['a']), { kind: 'not_found' })
  const invalid = ['00-nonsense', `00-${'0'.repeat(32)}-${REMOTE.spanId}-01`]
  await untraced.append('errors', { n: 'one' }, { attributes: { traceparent: invalid[0] } })
  await untraced.append('errors', { n: 2 }, { attributes: { traceparent: invalid[1] } })
  const consumer = await client.consumer('errors', { codec: z.object({ n: z.int() }) })
  consumer.on('failure', () => undefined)
  const handler = (_, { tries }) => (tries === 1 ? Promise.reject(new RangeError('too early')) : consumer.stop())
  await consumer.runRecords(handler, { retries: 1, retryBaseMs: 1 })
  const all = exporter.getFinishedSpans()
  assert.deepEqual(
    all.map((span) => [span.name, span.status.code, span.attributes['error.type'], span.parentSpanContext]),
    [
      ['send missing', SpanStatusCode.ERROR, 'not_found', undefined],
      ['process errors', SpanStatusCode.ERROR, 'CodecError', undefined],
      ['process errors', SpanStatusCode.ERROR, 'RangeError', undefined],
      ['process errors', SpanStatusCode.UNSET, undefined, undefined],
    ],
  )
  assert.equal(all[2].status.message, 'too early')
  assert.match(all[2].events[0].attributes['exception.stacktrace'], /^RangeError: too early\n +at /)
})

test('a span is named after the stream, and has an error status if its handler rejects the record', async (t) => {
  await queue('refusing', ['bad', 'good'])
  await untraced.createSubscription('worker', 'refusing', {
    deadLetterStream: 'refusing-dead',
    maxDeliveries: 5,
  })
  const consumer = await (await traced(t)).consumer('worker')
  await consumer.runRecords((record) =>
    String(record.payload) === 'bad' ? record.reject('no address') : consumer.stop(),
  )
  assert.deepEqual(
    spans('process refusing').map(({ status, attributes }) => [status, attributes['error.type']]),
    [
      [{ code: SpanStatusCode.ERROR, message: 'no address' }, 'rejected'],
      [{ code: SpanStatusCode.UNSET }, undefined],
    ],
  )
})

test('a given provider replaces the global one', async (t) => {
  await queue('own')
  const own = new InMemorySpanExporter()
  const client = await traced(t, new NodeTracerProvider({ spanProcessors: [new SimpleSpanProcessor(own)] }))
  await client.append('own', 'a')
  assert.deepEqual([own.getFinishedSpans().length, exporter.getFinishedSpans().length], [1, 0])
  await assert.rejects(connect(server.url, { tracing: 'yes' }), { name: 'InvalidArgumentError' })
})

test('without the option, OpenTelemetry is not loaded; without an SDK, records get no attributes', async () => {
  await queue('off')
  const { output } = await runScript(
    server.url,
    `for (const tracing of [false, true]) {
      const client = await connect(url, { tracing })
      await client.append('off', 'a')
      await client.close()
      console.log(Object.keys(require.cache).some((file) => file.includes('@opentelemetry')))
    }`,
  )
  assert.equal(output, 'false\ntrue\n')
  for (const record of await firstRecords('off', 2)) assert.deepEqual(record.attributes, [])
})

test('the span of a handler ends with an error at maxAckExtensionMs', async (t) => {
  await queue('late', ['order'])
  const consumer = await (await traced(t)).consumer('late')
  consumer.on('failure', () => undefined)
  const never = () => new Promise(() => undefined)
  await assert.rejects(consumer.runRecords(never, { maxAckExtensionMs: 1000, onError: 'stop' }))
  const [{ status, attributes }] = spans('process late')
  assert.deepEqual([status.code, attributes['error.type']], [SpanStatusCode.ERROR, 'TimeoutError'])
})
