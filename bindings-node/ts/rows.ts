/** The `Rows` class, which iterates over the result of a query. */
import { performance } from 'node:perf_hooks'

import type { CallOptions } from './calls.js'
import { Undecoded, conversionsOf, decodeAll, type CodecOption, type Decoder } from './codec.js'
import { native } from './errors.js'
import { HandleSignal } from './handle-signal.js'
import type { NativeClient, NativeRows } from './native.js'
import { parametersText, type QueryParameters } from './parameters.js'
import { ask, type KeepAlive } from './port.js'
import type { Row } from './resources.js'
import { labelledRowsOf, rowsOf, type RowOptions } from './row-values.js'
import { describe, isPlain, refuse } from './values.js'
import { warn, warnOfUnknown } from './warnings.js'

/** A reason why the result of a query may be incomplete or out of date, such as dropped rows or a paused view. */
export interface QueryWarning {
  /** A short, stable category, such as `paused`. */
  reason: string
  /** The number of affected rows, or 0 if the warning is not about rows. */
  rows: number
  /** A sentence for the user. */
  message: string
}

/** The progress of a `SELECT` over stored records. */
export interface ScanProgress {
  /** The number of records that the server has read. */
  records: number
  /** Their stored size. */
  bytes: number
  /** An estimate of the number of records to read, counting those already read. */
  totalRecords: number
}

/** Options of `client.query` and `client.select`. `timeoutMs` limits the start. Aborting `signal` ends the query at any time. */
export interface QueryOptions extends CallOptions, RowOptions {
  /** Called during a read, once for each reason. Default: `process.emitWarning`, with the type `QueryWarning`. */
  onWarning?: ((warning: QueryWarning) => void) | undefined
}

/** A query that is starting. Await it for the `Rows`, or read from it directly. */
export interface PendingRows<T = Row> extends Promise<Rows<T>>, AsyncIterable<T> {
  /** See `Rows.all`. */
  all(options?: CallOptions): Promise<T[]>
}

type Options = QueryOptions & CodecOption<unknown>

const OPTION_NAMES: readonly string[] = [
  'signal',
  'timeoutMs',
  'native',
  'onWarning',
  'codec',
] satisfies (keyof Options)[]

/** Whether the last of two arguments is the options: it has an option's name, and no name of a placeholder. */
function isOptions(sql: string, argument: unknown): boolean {
  if (!isPlain(argument) || !Object.keys(argument).some((name) => OPTION_NAMES.includes(name))) return false
  return !placeholdersOf(sql).some((name) => Object.hasOwn(argument, name))
}

function placeholdersOf(sql: string): string[] {
  return Array.from(String(sql).matchAll(/[$:](\w+)/g), ([, name]) => name!)
}

/** Warns about the names in a last argument of parameters that were probably meant as options. */
function warnOfUnused(sql: string, params: unknown): void {
  if (!isPlain(params)) return
  const [used, names] = [placeholdersOf(sql), Object.keys(params)]
  const hasParameter = names.some((name) => used.includes(name))
  for (const name of names) {
    if (used.includes(name) || /^\d+$/.test(name) || (hasParameter && !OPTION_NAMES.includes(name))) continue
    warn(
      `a query ignores the unused parameter "${name}"; its options, which follow the parameters, are ${OPTION_NAMES.join(', ')}`,
    )
  }
}

function emitWarning({ message, reason }: QueryWarning): void {
  process.emitWarning(message, { type: 'QueryWarning', code: reason })
}

/**
 * An async iterable of the rows of a query, returned by `client.query` or `client.select`. Leaving the loop closes it.
 *
 * Rows arrive in order and exactly once, even across reconnects. Prefetching is bounded. Integers outside the safe
 * range of `number` are `bigint`. An error that ends the query rejects every read until `close`.
 *
 * `T` is the type of the `codec`. A row that it refuses ends the query with `CodecError`, after the rows before it.
 */
export class Rows<T = Row> implements AsyncIterable<T>, AsyncDisposable {
  #native: NativeRows
  #keepAlive: KeepAlive
  #signal: HandleSignal
  #onWarning: (warning: QueryWarning) => void
  /** The rows of the current batch that the iterator has not returned yet, in reverse order. */
  #left: T[] = []
  #decode: Decoder | undefined
  /** The row that has ended the query. */
  #invalid: Undecoded | undefined

  private constructor(
    inner: NativeRows,
    keepAlive: KeepAlive,
    decode: Decoder | undefined,
    { signal, onWarning }: QueryOptions,
  ) {
    this.#decode = decode
    this.#native = inner
    this.#keepAlive = keepAlive
    this.#onWarning = onWarning ?? emitWarning
    this.#signal = new HandleSignal('read rows', signal, () => this.#end())
  }

  /** @internal */
  static start<T>(
    client: NativeClient,
    keepAlive: KeepAlive,
    stored: boolean,
    sql: string,
    params: QueryParameters | null | undefined,
    options: Options | undefined,
  ): PendingRows<T> {
    if (options === undefined) {
      if (isOptions(sql, params)) [params, options] = [undefined, params as Options]
      else warnOfUnused(sql, params)
    }
    const started = Rows.#start<T>(client, keepAlive, stored, sql, params, options ?? {})
    return Object.assign(started, {
      all: async (limits?: CallOptions) => (await started).all(limits),
      [Symbol.asyncIterator]: (): AsyncIterator<T, undefined> => {
        const iterator = started.then((rows) => rows[Symbol.asyncIterator]())
        return { next: async () => (await iterator).next(), return: async () => (await iterator).return!() }
      },
    })
  }

  static async #start<T>(
    client: NativeClient,
    keepAlive: KeepAlive,
    stored: boolean,
    sql: string,
    params: QueryParameters | null | undefined,
    options: Options,
  ): Promise<Rows<T>> {
    if (typeof options !== 'object') throw refuse(`options are an object, not ${describe(options)}`)
    if (typeof (options.onWarning ?? emitWarning) !== 'function') {
      throw refuse(`onWarning is a function, not ${describe(options.onWarning)}`)
    }
    warnOfUnknown(stored ? 'select' : 'query', options, OPTION_NAMES)
    const decode = conversionsOf(options.codec)?.decode
    const text = parametersText(params)
    const inner = await ask<NativeRows>(keepAlive, 'query', options, (...to) =>
      client.query(...to, sql, text, decode !== undefined || (options.native ?? false), stored),
    )
    return new Rows<T>(inner, keepAlive, decode, options)
  }

  /**
   * The names of the columns, in order. Empty if they are not known, as for a push query with `*`. For `*` over stored
   * records, the list grows as rows with further fields arrive.
   */
  get columns(): string[] {
    return this.#native.columns
  }

  /** One warning for each reason why the result may be incomplete, with its current count of rows. */
  get warnings(): QueryWarning[] {
    return JSON.parse(this.#native.warnings) as QueryWarning[]
  }

  /** How much the server has read, or `null` unless the statement reads stored records. */
  get progress(): ScanProgress | null {
    return JSON.parse(this.#native.progress) as ScanProgress | null
  }

  /** Waits for at least one row and resolves with all available rows, or `null` after the last row or `close`. */
  async nextBatch(options?: CallOptions): Promise<T[] | null> {
    warnOfUnknown('nextBatch', options)
    if (this.#left.length > 0) return this.#left.splice(0).reverse()
    const rows = await this.#signal.read(() => this.#read(options))
    if (rows.length > 0) return rows
    this.#signal.forget()
    return null
  }

  async #read(options: CallOptions | undefined): Promise<T[]> {
    for (;;) {
      if (this.#invalid) throw this.#invalid.error
      const text = await ask<string | null>(this.#keepAlive, 'read rows', options, (...to) =>
        this.#native.nextBatch(...to),
      )
      if (text !== null) return this.#decode ? this.#decoded(this.#decode, text) : (rowsOf(text) as T[])
      for (const warning of JSON.parse(this.#native.takeWarnings()) as QueryWarning[]) this.#onWarning(warning)
    }
  }

  /** Returns the values of the rows up to the first invalid one. */
  async #decoded(decode: Decoder, text: string): Promise<T[]> {
    const rows = labelledRowsOf(text).map((row) => ({ type: 'hrecord' as const, json: () => row }))
    const values = new Array<unknown>(rows.length)
    await decodeAll(decode, rows, (index, value) => (values[index] = value))
    const end = values.findIndex((value) => value instanceof Undecoded)
    if (end < 0) return values as T[]
    const invalid = (this.#invalid = values[end] as Undecoded)
    // The row is the error to report. If the removal fails, `close` retries it.
    await this.#end().catch(() => undefined)
    if (end === 0) throw invalid.error
    return values.slice(0, end) as T[]
  }

  /**
   * Resolves with all remaining rows. An error closes the query, and so do `signal` and `timeoutMs`.
   *
   * Rejects with `InvalidArgumentError` for a push query without `LIMIT`.
   */
  async all(options?: CallOptions): Promise<T[]> {
    warnOfUnknown('all', options)
    const { signal, timeoutMs } = options ?? {}
    const began = performance.now()
    const left = () => ({
      signal,
      timeoutMs: timeoutMs && Math.max(1, Math.ceil(timeoutMs - (performance.now() - began))),
    })
    try {
      native(() => this.#native.checkFinite())
      const batches: T[][] = []
      for (let batch; (batch = await this.nextBatch(left())) !== null;) batches.push(batch)
      return batches.flat()
    } catch (error) {
      // The first error is the one to report.
      await this.close().catch(() => undefined)
      throw error
    }
  }

  [Symbol.asyncIterator](): AsyncIterator<T, undefined> {
    return {
      next: async () => {
        // Reversed, because `pop` takes constant time.
        if (this.#left.length === 0) this.#left = (await this.nextBatch())?.reverse() ?? []
        return this.#left.length === 0 ? { done: true, value: undefined } : { done: false, value: this.#left.pop()! }
      },
      return: async () => {
        await this.close()
        return { done: true, value: undefined }
      },
    }
  }

  /**
   * Ends the query and any pending read, and deletes the query's resources on the server. Can be called again, also
   * after an error.
   */
  async close(): Promise<void> {
    this.#signal.forget()
    this.#invalid = undefined
    await this.#end()
  }

  async #end(): Promise<void> {
    this.#left = []
    await ask(this.#keepAlive, 'close query', undefined, (to) => this.#native.close(to))
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.close()
  }
}
