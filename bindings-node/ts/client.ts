/** The client: management calls, and methods that create producers, consumers and readers. */
import { addBulkAnnotations, addAnnotations, type AppendAnnotations, type BulkAnnotations } from './annotations.js'
import { checkDirectOptions, checkOptions } from './append-options.js'
import { AppendQueue, DirectAppends } from './append-queue.js'
import { ReceivedBatch } from './batch.js'
import { Calls, type CallOptions } from './calls.js'
import { conversionsOf, type CodecOption } from './codec.js'
import { Consumer } from './consumer.js'
import { native } from './errors.js'
import { eventOf, type ClientEvents } from './events.js'
import { execute, type StatementResult } from './execute.js'
import { callingHandler } from './handler-call.js'
import type { Appended, InvalidRecord, NativeBatch, NativeClient, NativeReader, ReadTarget } from './native.js'
import type { ConsumerOptions, PolledReaderOptions, ProducerOptions, ReaderOptions } from './options.js'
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
import type { QueryParameters } from './parameters.js'
import { afterwards, ask, listen, type KeepAlive } from './port.js'
import { Producer } from './producer.js'
import { KeyReader, PolledReader, Reader, ShardReader, StreamReader } from './reader.js'
import type { RecordId } from './record-id.js'
import type { ReceivedRecord } from './record.js'
import type { Node, Row } from './resources.js'
import { Rows, type PendingRows } from './rows.js'
import { statementOf, type QueryOptions } from './statement.js'
import type { Tracing } from './tracing.js'
import { describe, fromText, refuse, toText } from './values.js'
import { warnOfUnknown } from './warnings.js'

/** Default timeout of `close`, in milliseconds. */
const CLOSE_TIMEOUT_MS = 30_000

/** Options of `client.append` and `client.appendMany`. */
export type DirectOptions = Omit<AppendOptions, keyof CallOptions | 'sequence'> &
  Pick<
    ProducerOptions,
    'compression' | 'compressionLevel' | 'retryMaxAttempts' | 'deliveryTimeoutMs' | 'onMisfit' | 'convert'
  > &
  CallOptions

type BulkOptions = Omit<DirectOptions, 'key' | 'attributes' | keyof AppendAnnotations> &
  BulkAttributes &
  BulkAnnotations
type Keys = string | null | readonly (string | null)[]
/** A value of a codec, or a record to forward. The index keeps TypeScript from inferring `T` from the value. */
type Given<T> = [T][T extends unknown ? 0 : never] | ReceivedRecord

/** A client of a cluster, returned by `connect`. A closed client never keeps the process alive. */
export class HStreamClient extends Calls implements AsyncDisposable {
  #native: NativeClient
  #keepAlive: KeepAlive
  #tracing: Tracing | undefined
  #stopServing: () => void
  #isHeard = false
  #directAppends: DirectAppends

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
    this.#directAppends = new DirectAppends(keepAlive)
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
   * For many records, prefer `producer.append`, which keeps their order without a wait for each.
   */
  append(stream: string, payload: Payload | Fields, options?: DirectOptions & { codec?: undefined }): Promise<RecordId>
  /**
   * Appends one value of a codec without a producer.
   *
   * For many records, prefer `producer.append`.
   */
  append<T>(stream: string, value: Given<T>, options: DirectOptions & CodecOption<T>): Promise<RecordId>
  async append(
    stream: string,
    payload: unknown,
    options: DirectOptions & CodecOption<unknown> = {},
  ): Promise<RecordId> {
    if (typeof options === 'string' && options !== '') checkOptions(options)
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
      const write = async () => idsOf(await this.#write(stream, records, isBulk, { ...options, ...left }))
      return this.#tracing?.send(stream, records, isBulk, write) ?? write()
    }
    const isQueued = this.#directAppends.isBusy(stream) || records.some((record) => record.pending !== undefined)
    if (!isQueued) return await submit({})
    return await this.#directAppends.run(stream, records, options, submit)
  }

  async #write(
    stream: string,
    records: Ready[],
    isBulk: boolean,
    { signal, timeoutMs, ...settings }: Omit<DirectOptions, 'key' | 'attributes'>,
  ): Promise<Outcome[]> {
    checkDirectOptions(settings, isBulk)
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

  /** Opens a reader for all shards of a stream. This is the recommended way to replay a stream: loop over its `records()`. */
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
   * Runs any SQL statement that ends: a `SELECT` over stored data, a change, a definition or a `SHOW`. Resolves with its
   * rows and their count once it has taken effect. For `EMIT CHANGES`, use `query`.
   *
   * The option `codec` validates and converts each row. Without it, `T` is only an assertion.
   *
   * Rejects with the statement's error, which has a `sqlstate`. After `OutcomeUnknownError`, a change may have been
   * applied. After a `CodecError` for one of its rows, it has been.
   */
  execute<T = Row>(sql: string, options?: QueryOptions & CodecOption<T>): Promise<StatementResult<T>>
  /** Runs a statement with values for its placeholders: an array for `$1` and `?`, an object for `$name` and `:name`. */
  execute<T = Row>(
    sql: string,
    params: QueryParameters | null | undefined,
    options?: QueryOptions & CodecOption<T>,
  ): Promise<StatementResult<T>>
  async execute<T = Row>(
    sql: string,
    params?: QueryParameters | null,
    options?: QueryOptions & CodecOption<T>,
  ): Promise<StatementResult<T>> {
    return await execute(this.#native, this.#keepAlive, sql, statementOf('execute', sql, params, options))
  }

  /**
   * Follows a `SELECT … EMIT CHANGES`. Iterate over the result with `for await`. For a result that ends, prefer
   * `execute`.
   *
   * A `SELECT` from a stream is a push query. It sees the records that are appended after the promise resolves, or all
   * records with `WITH (START = EARLIEST)`. It ends at its `LIMIT`, or when you leave the loop, call `close` or abort
   * `signal`. Without `EMIT CHANGES`, a `SELECT` from a view or without `FROM` ends after its last row.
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
   * For a result that ends, prefer `execute`.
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
   * Streams the rows of a `SELECT` over stored data. The arguments and the rows are those of `query`.
   *
   * Prefer `execute`, unless the result is too large for memory.
   *
   * The `SELECT` reads the records that its streams hold when it starts, and the current rows of its views. Leaving the
   * loop, `close` and `signal` cancel it on the server.
   *
   * Rejects with `InvalidArgumentError` if the statement has `EMIT CHANGES` or exceeds its memory limit.
   */
  select<T = Row>(sql: string, options?: QueryOptions & CodecOption<T>): PendingRows<T>
  /** Reads stored data, with values for the statement's placeholders. Prefer `execute`, unless the result is large. */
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
   * It first waits for all earlier appends. Other calls in progress fail, so await them before.
   *
   * Inside a handler of one of its consumers it resolves immediately, and the client closes after the handler ends.
   */
  async close(options: { timeoutMs?: number | undefined } = {}): Promise<void> {
    warnOfUnknown('close', options, ['timeoutMs'])
    const { timeoutMs = CLOSE_TIMEOUT_MS } = options
    const close = (leftMs: number) => {
      Producer.submitAll(this.#keepAlive)
      return ask<void>(this.#keepAlive, 'close client', undefined, (to) => this.#native.close(to, leftMs))
    }
    const closed = AppendQueue.beforeClose(this.#keepAlive, timeoutMs, close)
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
    const { signal, timeoutMs, ...named } = last as CallOptions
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
