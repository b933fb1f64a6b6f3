/** The `Rows` class, which iterates over the result of a query. */
import { performance } from 'node:perf_hooks'

import type { CallOptions } from './calls.js'
import { Undecoded, type CodecOption, type Decoder } from './codec.js'
import { native } from './errors.js'
import { HandleSignal } from './handle-signal.js'
import type { NativeClient, NativeRows } from './native.js'
import type { QueryParameters } from './parameters.js'
import { ask, type KeepAlive } from './port.js'
import type { Row } from './resources.js'
import { labelledRowsOf, rowsOf } from './row-values.js'
import { decodeRows, statementOf, type QueryOptions, type QueryWarning, type Statement } from './statement.js'
import { warnOfUnknown } from './warnings.js'

/** The progress of a `SELECT` over stored records. */
export interface ScanProgress {
  /** The number of records that the server has read. */
  records: number
  /** Their stored size. */
  bytes: number
  /** An estimate of the number of records to read, counting those already read. */
  totalRecords: number
}

/** A query that is starting. Await it for the `Rows`, or read from it directly. */
export interface PendingRows<T = Row> extends Promise<Rows<T>>, AsyncIterable<T> {
  /** See `Rows.all`. */
  all(options?: CallOptions): Promise<T[]>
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

  private constructor(inner: NativeRows, keepAlive: KeepAlive, { decode, onWarning, limits }: Statement) {
    this.#decode = decode
    this.#native = inner
    this.#keepAlive = keepAlive
    this.#onWarning = onWarning
    this.#signal = new HandleSignal('read rows', limits.signal, () => this.#end())
  }

  /** @internal */
  static start<T>(
    client: NativeClient,
    keepAlive: KeepAlive,
    stored: boolean,
    sql: string,
    params: QueryParameters | null | undefined,
    options: (QueryOptions & CodecOption<unknown>) | undefined,
  ): PendingRows<T> {
    const start = async () => {
      const statement = statementOf(stored ? 'select' : 'query', sql, params, options)
      const inner = await ask<NativeRows>(keepAlive, 'query', statement.limits, (...to) =>
        client.query(...to, sql, statement.parameters, stored),
      )
      return new Rows<T>(inner, keepAlive, statement)
    }
    const started = start()
    return Object.assign(started, {
      all: async (limits?: CallOptions) => (await started).all(limits),
      [Symbol.asyncIterator]: (): AsyncIterator<T, undefined> => {
        const iterator = started.then((rows) => rows[Symbol.asyncIterator]())
        return { next: async () => (await iterator).next(), return: async () => (await iterator).return!() }
      },
    })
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
    const values = await decodeRows(decode, labelledRowsOf(text))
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
