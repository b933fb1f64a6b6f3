/** The client: calls of the core's table, and the handles made from it. */
import { Calls, type CallOptions } from './calls.js'
import { Consumer } from './consumer.js'
import { native } from './errors.js'
import { eventOf, type ClientEvents } from './events.js'
import { callingHandler, messageOf } from './handlers.js'
import {
  binding,
  type Appended,
  type InvalidRecord,
  type NativeBatch,
  type NativeClient,
  type NativeReader,
  type NativeRows,
  type Question,
  type ReadTarget,
} from './native.js'
import type { ClientOptions, ConsumerOptions, PolledReaderOptions, ProducerOptions, ReaderOptions } from './options.js'
import {
  Outbox,
  checkOptions,
  ready,
  readyMany,
  type AppendOptions,
  type Fields,
  type Payload,
  type Ready,
} from './outbox.js'
import { type Outcome, idOf, outcomesOf, storedIds } from './outcome.js'
import { KeepAlive, afterwards, ask, listen, port, serve } from './port.js'
import { Producer } from './producer.js'
import { KeyReader, PolledReader, Reader, ShardReader, StreamReader } from './reader.js'
import { ReceivedBatch, type RecordId } from './record.js'
import type { Node } from './resources.js'
import { Rows } from './rows.js'
import { describe, fromText, refuse, toText } from './values.js'

/** How long `close` waits unless told otherwise, in milliseconds. */
const CLOSE_TIMEOUT_MS = 30_000

/** A token, and for how many milliseconds it is good. Default: until a server refuses it. */
export interface Token {
  /** Sent as `Basic <token>`; one that begins with `Basic ` or `Bearer ` is sent as it is. */
  token: string
  /** For how long it is good; the client asks for the next one shortly before. */
  validForMs?: number | undefined
}

/** What `connect` takes beside the options of a client. */
export interface ConnectOptions extends ClientOptions, CallOptions {
  /**
   * Gives the token for `authorization` when one is needed: before the first call, shortly before the last one ends, and when a
   * server refuses it.
   */
  tokenProvider?: (() => string | Token | Promise<string | Token>) | undefined
  /** Gives the addresses of a host in place of the system, anew for every connection. */
  nameResolver?: ((host: string) => readonly string[] | Promise<readonly string[]>) | undefined
}

/** Options of single appends without a producer. */
export type DirectOptions = Omit<AppendOptions, keyof CallOptions> &
  Pick<ProducerOptions, 'compression' | 'compressionLevel' | 'retryMaxAttempts'> &
  CallOptions

/**
 * Connects to a cluster.
 *
 * @param url `hstream://host:6570,host2` or `hstreams://...` for TLS; any node that answers suffices.
 * @param options see `ConnectOptions`; `signal` gives up the attempt.
 */
export async function connect(url: string, options: ConnectOptions = {}): Promise<HStreamClient> {
  const { signal, timeoutMs, tokenProvider, nameResolver, ...settings } = options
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
    return HStreamClient.of(inner, keepAlive, stop)
  } catch (error) {
    stop()
    throw error
  }
}

/** Answers what the core asks a function of the application. */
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

/** A connection to a cluster. Made by `connect`; a closed one never keeps the process alive. */
export class HStreamClient extends Calls implements AsyncDisposable {
  #native: NativeClient
  #keepAlive: KeepAlive
  #stopServing: () => void
  #isHeard = false

  private constructor(inner: NativeClient, keepAlive: KeepAlive, stopServing: () => void) {
    super()
    this.#native = inner
    this.#keepAlive = keepAlive
    this.#stopServing = stopServing
    afterwards.register(this, stopServing)
  }

  /** @internal */
  static of(inner: NativeClient, keepAlive: KeepAlive, stopServing: () => void): HStreamClient {
    return new HStreamClient(inner, keepAlive, stopServing)
  }

  /** The nodes as the cluster named them last; refreshed in the background. */
  get nodes(): Node[] {
    return fromText(this.#native.nodes) as Node[]
  }

  /** Whether the client was closed. */
  get isClosed(): boolean {
    return this.#native.isClosed
  }

  /**
   * Appends one record without a producer and waits until it is stored: for a record now and then. A producer has more
   * options, and its `append` can be called many times before the first one is answered.
   */
  async append(stream: string, payload: Payload | Fields, options: DirectOptions = {}): Promise<RecordId> {
    const { key, attributes, ...rest } = options
    checkOptions({ key, attributes })
    const [outcome] = await this.#write(stream, [ready(payload, { key, attributes })], rest)
    return idOf(outcome!)
  }

  /** The same for many records, with one key for all or one for each. If some fail it rejects as `producer.appendMany`. */
  async appendMany(
    stream: string,
    payloads: Iterable<Payload | Fields>,
    keys?: string | null | readonly (string | null)[],
    options: Omit<DirectOptions, 'key' | 'attributes'> = {},
  ): Promise<RecordId[]> {
    return storedIds(await this.#write(stream, readyMany(payloads, keys), options))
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

  /** A producer of a stream; rejects with `NotFoundError` if there is none. */
  producer(stream: string, options?: ProducerOptions & CallOptions): Promise<Producer> {
    return Producer.open(this.#native, this.#keepAlive, stream, options)
  }

  /** Joins a subscription. With `signal`, aborting stops the consumer. */
  consumer(subscription: string, options?: ConsumerOptions & CallOptions): Promise<Consumer> {
    return Consumer.start(this.#native, this.#keepAlive, subscription, options)
  }

  /** Reads one shard. */
  async shardReader(stream: string, shard: bigint, options?: ReaderOptions & Signal): Promise<ShardReader> {
    return this.#reader(ShardReader, stream, { shard, onlyShard: false }, options)
  }

  /** Reads all shards of a stream. */
  async streamReader(stream: string, options?: ReaderOptions & Signal): Promise<StreamReader> {
    return this.#reader(StreamReader, stream, { onlyShard: false }, options)
  }

  /** Reads a stream that has one shard only: the stream's name is enough. */
  async singleShardReader(stream: string, options?: ReaderOptions & Signal): Promise<ShardReader> {
    return this.#reader(ShardReader, stream, { onlyShard: true }, options)
  }

  /** Reads the records of one key. */
  async keyReader(stream: string, key: string, options?: ReaderOptions & Signal): Promise<KeyReader> {
    return this.#reader(KeyReader, stream, { key, onlyShard: false }, options)
  }

  async #reader<R extends Reader>(
    Class: { prototype: R },
    stream: string,
    of: ReadTarget,
    { signal, ...settings }: ReaderOptions & Signal = {},
  ): Promise<R> {
    const text = toText(settings)
    const inner = await ask<NativeReader>(this.#keepAlive, `read stream "${stream}"`, { signal }, (...to) =>
      this.#native.reader(...to, stream, of, text),
    )
    return Reader.of(Class, inner, this.#keepAlive)
  }

  /** Reads one shard by questions that the application asks at its own pace. */
  async polledReader(stream: string, shard: bigint, options: PolledReaderOptions & Signal = {}): Promise<PolledReader> {
    const { signal, ...settings } = options
    const text = toText(settings)
    const inner = await ask<NativeReader>(this.#keepAlive, `read stream "${stream}"`, { signal }, (...to) =>
      this.#native.polledReader(...to, stream, shard, text),
    )
    return PolledReader.of(PolledReader, inner, this.#keepAlive)
  }

  /**
   * Up to `maxBatches` batches of a polled reader that `createShardReader` has made, maybe in another process. The question moves
   * the reader: after an error with `mayHaveBeenApplied`, batches may have been passed over.
   *
   * @param options `waitMs` is how long the reader itself waits for records: its `timeoutMs`.
   */
  async readShardReader(
    readerId: string,
    maxBatches = 1,
    { waitMs = 0, ...options }: { waitMs?: number | undefined } & CallOptions = {},
  ): Promise<ReceivedBatch[]> {
    const batches = await ask<NativeBatch[]>(this.#keepAlive, `read shard reader "${readerId}"`, options, (...to) =>
      this.#native.readShardReader(...to, readerId, maxBatches, waitMs),
    )
    return batches.map((batch) => ReceivedBatch.of(batch))
  }

  /**
   * Runs a `SELECT` over streams, such as `SELECT line, delay FROM rides WHERE delay > 300`, and gives its rows as they come, for
   * `for await`. It sees what is appended from now on; `WITH (START = EARLIEST)` behind the statement adds what is there.
   *
   * The query ends when the loop is left or `close` is called. `executeQuery` is for other statements.
   *
   * Rejects with `InvalidArgumentError` for a statement that the server refuses, with the place, and for one that is no `SELECT`;
   * `NotFoundError` for an unknown stream; `UnimplementedError` where the server has no queries.
   */
  async query(sql: string, options?: CallOptions): Promise<Rows> {
    const inner = await ask<NativeRows>(this.#keepAlive, 'query', options, (...to) => this.#native.query(...to, sql))
    return Rows.of(inner, this.#keepAlive)
  }

  /** Counters, gauges, and number, sum and longest of what takes time. Their names are those of the core's table of metrics. */
  metrics(): Record<string, number> {
    return Object.fromEntries(native(() => this.#native.metrics()))
  }

  /** Calls that are pending keep the process alive, as they do from the beginning. */
  ref(): this {
    this.#keepAlive.holds = true
    return this
  }

  /** The process may end although calls of this client, its producers, consumers and readers are pending. */
  unref(): this {
    this.#keepAlive.holds = false
    return this
  }

  /**
   * Closes the client and what was made from it. Idempotent. Default timeout 30 s.
   *
   * In a handler of one of its consumers it resolves at once, and the client closes when the handler has ended.
   */
  async close({ timeoutMs = CLOSE_TIMEOUT_MS }: { timeoutMs?: number | undefined } = {}): Promise<void> {
    const closed = ask<void>(this.#keepAlive, 'close client', undefined, (to) => this.#native.close(to, timeoutMs))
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
    // A reader's own timeout is how long a read waits.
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
