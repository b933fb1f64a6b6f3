/** The client: `connect`, management calls, and methods that create producers, consumers and readers. */
import { addBulkAnnotations, addAnnotations, type AppendAnnotations, type BulkAnnotations } from './annotations.js'
import { AppendQueue, DirectAppends } from './append-queue.js'
import { ReceivedBatch } from './batch.js'
import { Calls, type CallOptions } from './calls.js'
import { conversionsOf, type CodecOption } from './codec.js'
import { Consumer } from './consumer.js'
import { native } from './errors.js'
import { eventOf, type ClientEvents } from './events.js'
import { callingHandler } from './handler-call.js'
import { nativeRowOf } from './labels.js'
import { startLogging } from './logger.js'
import {
  binding,
  type Appended,
  type InvalidRecord,
  type NativeBatch,
  type NativeClient,
  type NativeReader,
  type Question,
  type ReadTarget,
} from './native.js'
import type { ClientOptions, ConsumerOptions, PolledReaderOptions, ProducerOptions, ReaderOptions } from './options.js'
import {
  Outbox,
  readyMany,
  readyWith,
  type AppendOptions,
  type BulkAttributes,
  type Fields,
  type Payload,
  type Ready,
} from './outbox.js'
import { type Outcome, idOf, outcomesOf, storedIds } from './outcome.js'
import { parametersText, type QueryParameters } from './parameters.js'
import { KeepAlive, afterwards, ask, listen, port, serve } from './port.js'
import { Producer } from './producer.js'
import { KeyReader, PolledReader, Reader, ShardReader, StreamReader } from './reader.js'
import type { RecordId } from './record-id.js'
import type { ReceivedRecord } from './record.js'
import type { Node, Row } from './resources.js'
import { Rows, type PendingRows, type QueryOptions } from './rows.js'
import { Tracing, type TracerProvider } from './tracing.js'
import { describe, fromText, messageOf, refuse, toText } from './values.js'
import { warnOfUnknown } from './warnings.js'

/** Default timeout of `close`, in milliseconds. */
const CLOSE_TIMEOUT_MS = 30_000

/** An authentication token and its lifetime. */
export interface Token {
  /** Sent as `Basic <token>`. A token that starts with `Basic ` or `Bearer ` is sent unchanged. */
  token: string
  /**
   * Lifetime in milliseconds. The client renews the token shortly before it expires. Default: until a server rejects
   * it.
   */
  validForMs?: number | undefined
}

/** Options of `connect`: the client options, two callbacks and tracing. */
export interface ConnectOptions extends ClientOptions, CallOptions {
  /**
   * Returns the token for the `authorization` header. Called before the first call, shortly before the token expires,
   * and when a server rejects it.
   */
  tokenProvider?: (() => string | Token | Promise<string | Token>) | undefined
  /** Returns the addresses of a host, instead of the system resolver. Called for every new connection. */
  nameResolver?: ((host: string) => readonly string[] | Promise<readonly string[]>) | undefined
  /**
   * Creates OpenTelemetry spans for appends and handlers, and passes the trace context in the attributes of records.
   * `true` uses the global tracer provider. Needs the package `@opentelemetry/api`. Default: false.
   */
  tracing?: boolean | TracerProvider | undefined
}

/** Options of `client.append` and `client.appendMany`. */
export type DirectOptions = Omit<AppendOptions, keyof CallOptions | 'sequence'> &
  Pick<ProducerOptions, 'compression' | 'compressionLevel' | 'retryMaxAttempts'> &
  CallOptions

type BulkOptions = Omit<DirectOptions, 'key' | 'attributes' | keyof AppendAnnotations> &
  BulkAttributes &
  BulkAnnotations
type Keys = string | null | readonly (string | null)[]
/** A value of a codec, or a record to forward. The index keeps TypeScript from inferring `T` from the value. */
type Given<T> = [T][T extends unknown ? 0 : never] | ReceivedRecord

/**
 * Connects to a cluster.
 *
 * @param url `hstream://host:6570,host2`, or `hstreams://...` for TLS. One reachable node is enough.
 * @param options see `ConnectOptions`. `signal` aborts the attempt.
 */
export async function connect(url: string, options: ConnectOptions = {}): Promise<HStreamClient> {
  const { signal, timeoutMs, tokenProvider, nameResolver, tracing: traced, ...settings } = options
  const tracing = Tracing.of(traced)
  startLogging()
  const text = toText(settings)
  const functions = {
    tokenProvider: answering('tokenProvider', tokenProvider, async (provide) => {
      const token = await provide()
      return typeof token === 'string' ? { token } : token
    }),
    nameResolver: answering('nameResolver', nameResolver, (resolve, { text: host }) => resolve(host!)),
  }
  const stop = () => Object.values(functions).forEach((served) => served?.stop())
  const numbers = { tokenProvider: functions.tokenProvider?.to, nameResolver: functions.nameResolver?.to }
  const keepAlive = new KeepAlive()
  try {
    const inner = await ask<NativeClient>(keepAlive, `connect to ${url}`, { signal, timeoutMs }, (...to) =>
      binding.connect(port, ...to, url, text, numbers),
    )
    return HStreamClient.of(inner, keepAlive, tracing, stop)
  } catch (error) {
    stop()
    throw error
  }
}

/** Serves the core's requests to an application callback. */
function answering<F extends (...args: never[]) => unknown>(
  option: string,
  provide: F | undefined,
  answer: (provide: F, question: Question) => unknown,
): ReturnType<typeof serve> | undefined {
  if (provide === undefined || provide === null) return undefined
  if (typeof provide !== 'function') throw refuse(`${option} is a function, not ${describe(provide)}`)
  return serve(async (question: Question) => {
    try {
      question.reply.give(JSON.stringify((await answer(provide, question)) ?? null))
    } catch (error) {
      question.reply.fail(messageOf(error), error)
    }
  })
}

/** A client of a cluster, returned by `connect`. A closed client never keeps the process alive. */
export class HStreamClient extends Calls implements AsyncDisposable {
  #native: NativeClient
  #keepAlive: KeepAlive
  #tracing: Tracing | undefined
  #stopServing: () => void
  #isHeard = false
  #directAppends = new DirectAppends()

  private constructor(
    inner: NativeClient,
    keepAlive: KeepAlive,
    tracing: Tracing | undefined,
    stopServing: () => void,
  ) {
    super()
    this.#native = inner
    this.#keepAlive = keepAlive
    this.#tracing = tracing
    this.#stopServing = stopServing
    afterwards.register(this, stopServing)
  }

  /** @internal */
  static of(
    inner: NativeClient,
    keepAlive: KeepAlive,
    tracing: Tracing | undefined,
    stopServing: () => void,
  ): HStreamClient {
    return new HStreamClient(inner, keepAlive, tracing, stopServing)
  }

  /** The cluster's nodes as last reported. Refreshed in the background. */
  get nodes(): Node[] {
    return fromText(this.#native.nodes) as Node[]
  }

  /** Whether the client was closed. */
  get isClosed(): boolean {
    return this.#native.isClosed
  }

  /**
   * Appends one record without a producer and resolves with its id once it is stored.
   *
   * Prefer `producer.append`, which has more options and pipelines its appends. Use this call for an occasional record,
   * where keeping a producer is not worthwhile.
   */
  append(stream: string, payload: Payload | Fields, options?: DirectOptions & { codec?: undefined }): Promise<RecordId>
  /**
   * Appends one value of a codec without a producer.
   *
   * Prefer `producer.append`. Use this call for an occasional record.
   */
  append<T>(stream: string, value: Given<T>, options: DirectOptions & CodecOption<T>): Promise<RecordId>
  async append(
    stream: string,
    payload: unknown,
    options: DirectOptions & CodecOption<unknown> = {},
  ): Promise<RecordId> {
    const { key, attributes, codec, idempotencyKey, deliverAt, delayMs, ...rest } = options
    const records = [readyWith(conversionsOf(codec)?.encode)(payload as Payload, key, attributes)]
    addAnnotations(records[0]!, { idempotencyKey, deliverAt, delayMs })
    return await this.#send(stream, records, false, rest, (outcomes) => idOf(outcomes[0]!))
  }

  /**
   * Like `append`, for many records. `keys` is one key for all or one per record. Rejects like `producer.appendMany`.
   *
   * Prefer `producer.appendMany`. Use this call for an occasional batch.
   */
  appendMany(
    stream: string,
    payloads: Iterable<Payload | Fields>,
    keys?: Keys,
    options?: BulkOptions & { codec?: undefined },
  ): Promise<RecordId[]>
  /**
   * Appends many values of a codec without a producer.
   *
   * Prefer `producer.appendMany`. Use this call for an occasional batch.
   */
  appendMany<T>(
    stream: string,
    values: Iterable<Given<T>>,
    keys: Keys | undefined,
    options: BulkOptions & CodecOption<T>,
  ): Promise<RecordId[]>
  async appendMany(
    stream: string,
    payloads: Iterable<unknown>,
    keys?: Keys,
    options: BulkOptions & CodecOption<unknown> = {},
  ): Promise<RecordId[]> {
    const { attributes, codec, idempotencyKeys, deliverAt, delayMs, ...rest } = options
    const records = readyMany(payloads as Iterable<Payload>, keys, attributes, readyWith(conversionsOf(codec)?.encode))
    addBulkAnnotations(records, { idempotencyKeys, deliverAt, delayMs })
    return await this.#send(stream, records, true, rest, storedIds)
  }

  async #send<Ids>(
    stream: string,
    records: Ready[],
    isBulk: boolean,
    options: Omit<DirectOptions, 'key' | 'attributes'>,
    idsOf: (outcomes: Outcome[]) => Ids,
  ): Promise<Ids> {
    const submit = (left: CallOptions) => {
      const write = async () => idsOf(await this.#write(stream, records, { ...options, ...left }))
      return this.#tracing?.send(stream, records, isBulk, write) ?? write()
    }
    if (!records.some((record) => record.pending !== undefined)) return await submit({})
    return await this.#directAppends.run(stream, records, options, submit)
  }

  async #write(
    stream: string,
    records: Ready[],
    { signal, timeoutMs, ...settings }: Omit<DirectOptions, 'key' | 'attributes'>,
  ): Promise<Outcome[]> {
    const outbox = new Outbox()
    records.forEach((record) => outbox.push(record))
    const columns = outbox.take()
    const text = toText(settings)
    const written = await ask<{ invalid: InvalidRecord[]; appended: Appended }>(
      this.#keepAlive,
      `append to stream "${stream}"`,
      { signal, timeoutMs },
      (...to) => this.#native.append(...to, stream, columns, text),
    )
    return outcomesOf(written.appended, written.invalid)
  }

  /** Opens a producer for a stream. Rejects with `NotFoundError` if the stream does not exist. */
  producer<T = Payload | Fields>(
    stream: string,
    options?: ProducerOptions & CodecOption<T> & CallOptions,
  ): Promise<Producer<T>> {
    return Producer.open(this.#native, this.#keepAlive, this.#tracing, stream, options)
  }

  /** Starts a consumer of a subscription. Aborting `signal` stops the consumer. */
  consumer<T = unknown>(
    subscription: string,
    options?: ConsumerOptions & CodecOption<T> & CallOptions,
  ): Promise<Consumer<T>> {
    return Consumer.start(this.#native, this.#keepAlive, this.#tracing, subscription, options)
  }

  /**
   * Opens a reader for one shard.
   *
   * Prefer `streamReader`, which reads all shards. Use this reader to start or end at a record id, or to divide the
   * shards among workers.
   */
  async shardReader<T = unknown>(
    stream: string,
    shard: bigint,
    options?: ReaderOptions & CodecOption<T> & Signal,
  ): Promise<ShardReader<T>> {
    return this.#reader<ShardReader<T>>(ShardReader, stream, { shard, onlyShard: false }, options)
  }

  /** Opens a reader for all shards of a stream. This is the recommended way to replay a stream. */
  async streamReader<T = unknown>(
    stream: string,
    options?: ReaderOptions & CodecOption<T> & Signal,
  ): Promise<StreamReader<T>> {
    return this.#reader<StreamReader<T>>(StreamReader, stream, { onlyShard: false }, options)
  }

  /**
   * Opens a reader for a stream that has exactly one shard.
   *
   * Prefer `streamReader`, which works with any number of shards. Use this reader to start or end at a record id, or if
   * the program depends on one order for all records.
   */
  async singleShardReader<T = unknown>(
    stream: string,
    options?: ReaderOptions & CodecOption<T> & Signal,
  ): Promise<ShardReader<T>> {
    return this.#reader<ShardReader<T>>(ShardReader, stream, { onlyShard: true }, options)
  }

  /**
   * Opens a reader for the records of one key.
   *
   * Prefer `streamReader` to replay a stream. Use this reader for the history of one key, which the server filters.
   */
  async keyReader<T = unknown>(
    stream: string,
    key: string,
    options?: ReaderOptions & CodecOption<T> & Signal,
  ): Promise<KeyReader<T>> {
    return this.#reader<KeyReader<T>>(KeyReader, stream, { key, onlyShard: false }, options)
  }

  async #reader<R extends Reader>(
    Class: { prototype: R },
    stream: string,
    of: ReadTarget,
    { signal, codec, ...settings }: ReaderOptions & { codec?: unknown } & Signal = {},
  ): Promise<R> {
    const decode = conversionsOf(codec)?.decode
    const text = toText(settings)
    const inner = await ask<NativeReader>(this.#keepAlive, `read stream "${stream}"`, { signal }, (...to) =>
      this.#native.reader(...to, stream, of, text),
    )
    return Reader.of(Class, inner, this.#keepAlive, { decode }, signal)
  }

  /**
   * Opens a reader for one shard that polls the server on each `read`.
   *
   * Prefer `streamReader`, which prefetches and leaves no state on the server. Use a polled reader if each read must be
   * a separate request.
   */
  async polledReader<T = unknown>(
    stream: string,
    shard: bigint,
    options: PolledReaderOptions & CodecOption<T> & Signal = {},
  ): Promise<PolledReader<T>> {
    const { signal, codec, ...settings } = options
    const decode = conversionsOf(codec)?.decode
    const text = toText(settings)
    const inner = await ask<NativeReader>(this.#keepAlive, `read stream "${stream}"`, { signal }, (...to) =>
      this.#native.polledReader(...to, stream, shard, text),
    )
    return PolledReader.of<PolledReader<T>>(PolledReader, inner, this.#keepAlive, { decode }, signal)
  }

  /**
   * Polls a server-side reader and resolves with up to `maxBatches` batches.
   *
   * Prefer `streamReader`. Use this call if several programs take turns at one reader.
   *
   * The reader comes from `createShardReader`, possibly in another process. A poll advances it, so batches can be
   * skipped after an error with `mayHaveBeenApplied`.
   *
   * @param options `waitMs` is the reader's own `timeoutMs`: how long it waits for records.
   */
  async readShardReader(
    readerId: string,
    maxBatches = 1,
    { waitMs = 0, ...options }: { waitMs?: number | undefined } & CallOptions = {},
  ): Promise<ReceivedBatch[]> {
    warnOfUnknown('readShardReader', options, ['waitMs', 'signal', 'timeoutMs'])
    const batches = await ask<NativeBatch[]>(this.#keepAlive, `read shard reader "${readerId}"`, options, (...to) =>
      this.#native.readShardReader(...to, readerId, maxBatches, waitMs),
    )
    return batches.map((batch) => ReceivedBatch.of(batch))
  }

  /**
   * Follows a `SELECT … EMIT CHANGES`. Iterate over the result with `for await`. For a result that ends, prefer
   * `select`.
   *
   * A `SELECT` from a stream is a push query. It sees the records that are appended after the promise resolves, or all
   * records with `WITH (START = EARLIEST)`. It ends at its `LIMIT`, or when you leave the loop, call `close` or abort
   * `signal`. Without `EMIT CHANGES`, a `SELECT` from a view or without `FROM` ends after its last row. Use
   * `executeQuery` for other statements.
   *
   * The server binds `params` to the placeholders, so the values need no quoting. The option `codec` validates and
   * converts each row. Without it, `T` is only an assertion.
   *
   * Rejects with `InvalidArgumentError` if a parameter has no SQL type, the statement is not a `SELECT` or the server
   * rejects it (the message has the position), `NotFoundError` for an unknown stream or view, or `UnimplementedError`
   * if the server does not support queries or parameters.
   */
  query<T = Row>(sql: string, options?: QueryOptions & CodecOption<T>): PendingRows<T>
  /**
   * Starts a `SELECT` with values for its placeholders: an array for `$1` and `?`, an object for `$name` and `:name`.
   *
   * For a result that ends, prefer `select`.
   */
  query<T = Row>(
    sql: string,
    params: QueryParameters | null | undefined,
    options?: QueryOptions & CodecOption<T>,
  ): PendingRows<T>
  query<T = Row>(
    sql: string,
    params?: QueryParameters | null,
    options?: QueryOptions & CodecOption<T>,
  ): PendingRows<T> {
    return Rows.start(this.#native, this.#keepAlive, false, sql, params, options)
  }

  /**
   * Runs a `SELECT` over stored data, so the rows always end. This is the recommended way to query once. `all()`
   * collects the rows. The arguments and the rows are those of `query`.
   *
   * The `SELECT` reads the records that its streams hold when it starts, and the current rows of its views. Leaving the
   * loop, `close` and `signal` cancel it on the server.
   *
   * Rejects with `InvalidArgumentError` if the statement has `EMIT CHANGES` or exceeds its memory limit.
   */
  select<T = Row>(sql: string, options?: QueryOptions & CodecOption<T>): PendingRows<T>
  /** Reads stored data, with values for the statement's placeholders. */
  select<T = Row>(
    sql: string,
    params: QueryParameters | null | undefined,
    options?: QueryOptions & CodecOption<T>,
  ): PendingRows<T>
  select<T = Row>(
    sql: string,
    params?: QueryParameters | null,
    options?: QueryOptions & CodecOption<T>,
  ): PendingRows<T> {
    return Rows.start(this.#native, this.#keepAlive, true, sql, params, options)
  }

  /** Returns the client's metrics by name: counters, gauges, and the count, total and maximum of each duration. */
  metrics(): Record<string, number> {
    return Object.fromEntries(native(() => this.#native.metrics()))
  }

  /** Lets pending calls keep the process alive. This is the default. */
  ref(): this {
    this.#keepAlive.holds = true
    return this
  }

  /** Lets the process exit while calls of this client or its producers, consumers and readers are pending. */
  unref(): this {
    this.#keepAlive.holds = false
    return this
  }

  /**
   * Closes the client and its producers, consumers and readers. Idempotent. The default timeout is 30 s.
   *
   * It first waits for the appends of an asynchronous schema. Other calls in progress fail, so await them before.
   *
   * Inside a handler of one of its consumers it resolves immediately, and the client closes after the handler ends.
   */
  async close(options: { timeoutMs?: number | undefined } = {}): Promise<void> {
    warnOfUnknown('close', options, ['timeoutMs'])
    const { timeoutMs = CLOSE_TIMEOUT_MS } = options
    const close = (leftMs: number) =>
      ask<void>(this.#keepAlive, 'close client', undefined, (to) => this.#native.close(to, leftMs))
    const closed = AppendQueue.beforeClose(this.#keepAlive, timeoutMs, (leftMs) =>
      this.#directAppends.beforeClose(leftMs, close),
    )
    const handler = callingHandler(this.#keepAlive)
    if (handler !== undefined) return handler.leave(closed.finally(this.#stopServing))
    try {
      await closed
    } finally {
      this.#stopServing()
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.close()
  }

  /** @internal */
  protected override async call<T>(name: string, placed: object, last: object = {}, scope?: string): Promise<T> {
    if (typeof last !== 'object' || last === null) throw refuse(`options are an object, not ${describe(last)}`)
    const { signal, timeoutMs, ...named } = last as CallOptions & { params?: QueryParameters | string }
    if (name === 'execute_query') named.params = parametersText(named.params as QueryParameters | undefined)
    // For a reader, `timeoutMs` is how long a read waits, not a limit for this call.
    const options = scope === 'reader' ? { ...named, timeoutMs } : named
    const text = toText(scope === undefined ? { ...named, ...placed } : { ...placed, options })
    const limits = { signal, timeoutMs: scope === 'reader' ? undefined : timeoutMs }
    const what = name.replaceAll('_', ' ')
    return fromText(
      await ask<string>(this.#keepAlive, what, limits, (...to) => this.#native.call(...to, name, text)),
    ) as T
  }

  /** @internal */
  protected override async callForRows(name: string, placed: object, last?: { native?: unknown }): Promise<Row[]> {
    if (last?.native === undefined) return this.call(name, placed, last)
    const { native: isNative, ...others } = last
    const rows = await this.call<Row[]>(name, placed, others)
    return isNative ? rows.map(nativeRowOf) : rows
  }

  /** @internal */
  protected override wanted(): void {
    if (this.#isHeard) return
    this.#isHeard = true
    const listener = listen(this, (client: HStreamClient, text: string) => {
      const [name, event] = eventOf(text) as [keyof ClientEvents, never]
      client.tell(name, event)
    })
    native(() => this.#native.events(listener))
  }
}

type Signal = Pick<CallOptions, 'signal'>
