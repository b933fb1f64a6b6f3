/** OpenTelemetry spans for appends and handlers, with the W3C trace context in the attributes of records. */
import type * as Api from '@opentelemetry/api'

import type { ReceivedBatch } from './batch.js'
import { FailedPreconditionError, HStreamError, withCause } from './errors.js'
import { binding, type NativeOrigin } from './native.js'
import type { Ready } from './outbox.js'
import { RecordId } from './record-id.js'
import type { ReceivedRecord } from './record.js'
import { describe, messageOf, refuse } from './values.js'

const MAX_LINKS = 128
/** A later version may add fields. */
const TRACEPARENT = /^(?!ff)([\da-f]{2})-([\da-f]{32})-([\da-f]{16})-([\da-f]{2})(-.*)?$/

/** An OpenTelemetry tracer provider. */
export interface TracerProvider {
  /** Returns the tracer with this name. */
  getTracer(name: string, version?: string): unknown
}

type Pairs = ReadonlyArray<readonly string[]>

/** The tracer of one client. */
export class Tracing {
  readonly #api: typeof Api
  readonly #tracer: Api.Tracer

  private constructor(provider: TracerProvider | undefined) {
    this.#api = loadApi()
    this.#tracer = (provider ?? this.#api.trace).getTracer('hstreamdb', binding.coreVersion()) as Api.Tracer
  }

  /** Validates the option `tracing`. Returns `undefined` if it is off. */
  static of(option: boolean | TracerProvider | undefined): Tracing | undefined {
    if (option === undefined || option === null || option === false) return undefined
    if (option === true) return new Tracing(undefined)
    if (typeof option.getTracer === 'function') return new Tracing(option)
    throw refuse(`tracing is a boolean or a tracer provider, not ${describe(option)}`)
  }

  /** Runs an append in a span. Records without a trace context get that of the span. */
  async send<Ids>(stream: string, records: Ready[], isBulk: boolean, append: () => Promise<Ids>): Promise<Ids> {
    const attributes = { ...operation('send'), 'messaging.destination.name': stream }
    if (isBulk) Object.assign(attributes, { 'messaging.batch.message_count': records.length })
    else Object.assign(attributes, contentOf(records[0]!))
    const contexts = records.map((record) => this.#extract(record.attributes))
    const options = { kind: this.#api.SpanKind.PRODUCER, attributes, links: linksTo(contexts) }
    const span = this.#tracer.startSpan(`send ${stream}`, options)
    this.#inject(
      span.spanContext(),
      records.filter((_, index) => contexts[index] === undefined),
    )
    try {
      const stored = await append()
      if (stored instanceof RecordId) span.setAttributes(locationOf(stored))
      return stored
    } catch (error) {
      this.#fail(span, error, error instanceof HStreamError ? error.kind : nameOf(error))
      throw error
    } finally {
      span.end()
    }
  }

  /**
   * Runs one call of a handler in a span. The span of a single record continues the record's trace.
   *
   * @param handle resolves with the reason if the handler has rejected a record.
   */
  async process(
    { subscription, spanName, stream, host, port }: NativeOrigin & { subscription: string },
    batch: ReceivedBatch,
    isBulk: boolean,
    handle: () => Promise<string | undefined>,
  ): Promise<void> {
    const { context, trace, SpanKind } = this.#api
    const records = readable(batch)
    const hasOneShard = (records.at(-1)?.id ?? batch).shardId === batch.shardId
    const attributes = {
      ...operation('process'),
      ...(stream !== undefined && { 'messaging.destination.name': stream }),
      ...(host !== undefined && { 'server.address': host, 'server.port': port }),
      'messaging.destination.subscription.name': subscription,
      ...(hasOneShard && { 'messaging.destination.partition.id': String(batch.shardId) }),
    }
    if (isBulk) Object.assign(attributes, { 'messaging.batch.message_count': batch.length })
    else if (records[0]) Object.assign(attributes, locationOf(records[0].id), contentOf(records[0]))
    const contexts = records.map((record) => this.#extract(record.attributes))
    const sender = isBulk ? undefined : contexts[0]
    const parent = sender ? trace.setSpanContext(context.active(), sender) : trace.deleteSpan(context.active())
    const options = { kind: SpanKind.CONSUMER, attributes, links: linksTo(contexts) }
    const span = this.#tracer.startSpan(spanName, options, parent)
    try {
      const rejection = await context.with(trace.setSpan(parent, span), handle)
      if (rejection !== undefined) this.#setError(span, 'rejected', rejection)
    } catch (error) {
      this.#fail(span, error, nameOf(error))
      throw error
    } finally {
      span.end()
    }
  }

  #fail(span: Api.Span, error: unknown, type: string): void {
    const message = messageOf(error)
    span.recordException({ name: nameOf(error), message, stack: (error as Error | null | undefined)?.stack })
    this.#setError(span, type, message)
  }

  #setError(span: Api.Span, type: string, message: string): void {
    span.setAttribute('error.type', type)
    span.setStatus({ code: this.#api.SpanStatusCode.ERROR, message })
  }

  /** Returns the trace context in a record's attributes, if it is valid. */
  #extract(attributes: Pairs): Api.SpanContext | undefined {
    const find = (wanted: string) => attributes.find(([name]) => name === wanted)?.[1]
    const [, version, traceId = '', spanId = '', flags = '', more] = TRACEPARENT.exec(find('traceparent') ?? '') ?? []
    const context: Api.SpanContext = { traceId, spanId, traceFlags: Number.parseInt(flags, 16), isRemote: true }
    if (!this.#api.isSpanContextValid(context) || (version === '00' && more !== undefined)) return undefined
    const state = find('tracestate')
    return state ? { ...context, traceState: this.#api.createTraceState(state) } : context
  }

  #inject(context: Api.SpanContext, records: Ready[]): void {
    // Without an SDK, a span has no ids.
    if (!this.#api.isSpanContextValid(context)) return
    const flags = context.traceFlags.toString(16).padStart(2, '0')
    const added = [['traceparent', `00-${context.traceId}-${context.spanId}-${flags}`]]
    const state = context.traceState?.serialize()
    if (state) added.push(['tracestate', state])
    for (const record of records) {
      const others = record.attributes.filter(([name]) => name !== 'traceparent' && name !== 'tracestate')
      record.attributes = others.length === 0 ? added : [...others, ...added]
    }
  }
}

function loadApi(): typeof Api {
  // The `try` makes bundlers accept that the package is not installed.
  try {
    return require('@opentelemetry/api') as typeof Api
  } catch (error) {
    const message = 'the option tracing needs the package @opentelemetry/api; run "npm install @opentelemetry/api"'
    throw withCause(new FailedPreconditionError(message, { kind: 'failed_precondition' }), error)
  }
}

function operation(name: 'send' | 'process') {
  return { 'messaging.system': 'hstreamdb', 'messaging.operation.name': name, 'messaging.operation.type': name }
}

function locationOf(id: RecordId) {
  return { 'messaging.message.id': String(id), 'messaging.destination.partition.id': String(id.shardId) }
}

function contentOf({ key, payload, hrecord }: { key: string; payload: Uint8Array | string; hrecord?: boolean }) {
  // The core has yet to encode JSON text.
  const isEncoded = !hrecord || typeof payload !== 'string'
  return {
    ...(isEncoded && { 'messaging.message.body.size': Buffer.byteLength(payload) }),
    ...(key !== '' && { 'messaging.hstreamdb.message.key': key }),
  }
}

/** The handler receives the error of a batch that cannot be decoded. */
function readable(batch: ReceivedBatch): readonly ReceivedRecord[] {
  try {
    return batch.records
  } catch {
    return []
  }
}

function linksTo(contexts: (Api.SpanContext | undefined)[]): Api.Link[] {
  const links = new Map<string, Api.Link>()
  for (const context of contexts) {
    if (links.size === MAX_LINKS) break
    if (context) links.set(context.traceId + context.spanId, { context })
  }
  return [...links.values()]
}

function nameOf(error: unknown): string {
  return error instanceof HStreamError ? error.name : describe(error)
}
