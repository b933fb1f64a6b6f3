/** The `Rows` class, which iterates over the result of a query. */
import type { CallOptions } from './calls.js'
import { native } from './errors.js'
import { HandleSignal } from './handle-signal.js'
import type { NativeClient, NativeRows } from './native.js'
import { parametersText, type QueryParameters } from './parameters.js'
import { ask, type KeepAlive } from './port.js'
import type { Row } from './resources.js'
import { rowsOf, type RowOptions } from './row-values.js'
import { describe, isPlain, refuse } from './values.js'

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
export interface PendingRows extends Promise<Rows>, AsyncIterable<Row> {
  /** See `Rows.all`. */
  all(): Promise<Row[]>
}

const OPTION_NAMES: readonly string[] = ['signal', 'timeoutMs', 'native', 'onWarning'] satisfies (keyof QueryOptions)[]

/** Whether the last of two arguments is the options: it has an option's name, and no name of a placeholder. */
function isOptions(sql: string, argument: unknown): boolean {
  if (!isPlain(argument) || !Object.keys(argument).some((name) => OPTION_NAMES.includes(name))) return false
  return !Array.from(String(sql).matchAll(/[$:](\w+)/g)).some(([, name]) => Object.hasOwn(argument, name!))
}

function emitWarning({ message, reason }: QueryWarning): void {
  process.emitWarning(message, { type: 'QueryWarning', code: reason })
}

/**
 * An async iterable of the rows of a query, returned by `client.query` or `client.select`. Leaving the loop closes it.
 *
 * Rows arrive in order and exactly once, even across reconnects. Prefetching is bounded. Integers outside the safe
 * range of `number` are `bigint`. An error that ends the query rejects every read until `close`.
 */
export class Rows implements AsyncIterable<Row>, AsyncDisposable {
  #native: NativeRows
  #keepAlive: KeepAlive
  #signal: HandleSignal
  #onWarning: (warning: QueryWarning) => void
  /** The rows of the current batch that the iterator has not returned yet, in reverse order. */
  #left: Row[] = []

  private constructor(inner: NativeRows, keepAlive: KeepAlive, { signal, onWarning }: QueryOptions) {
    this.#native = inner
    this.#keepAlive = keepAlive
    this.#onWarning = onWarning ?? emitWarning
    this.#signal = new HandleSignal('read rows', signal, () => this.#end())
  }

  /** @internal */
  static start(
    client: NativeClient,
    keepAlive: KeepAlive,
    stored: boolean,
    sql: string,
    params: QueryParameters | null | undefined,
    options: QueryOptions | undefined,
  ): PendingRows {
    const started =
      options === undefined && isOptions(sql, params)
        ? Rows.#start(client, keepAlive, stored, sql, undefined, params as QueryOptions)
        : Rows.#start(client, keepAlive, stored, sql, params, options ?? {})
    return Object.assign(started, {
      all: async () => (await started).all(),
      [Symbol.asyncIterator]: (): AsyncIterator<Row, undefined> => {
        const iterator = started.then((rows) => rows[Symbol.asyncIterator]())
        return { next: async () => (await iterator).next(), return: async () => (await iterator).return!() }
      },
    })
  }

  static async #start(
    client: NativeClient,
    keepAlive: KeepAlive,
    stored: boolean,
    sql: string,
    params: QueryParameters | null | undefined,
    options: QueryOptions,
  ): Promise<Rows> {
    if (typeof options !== 'object') throw refuse(`options are an object, not ${describe(options)}`)
    if (typeof (options.onWarning ?? emitWarning) !== 'function') {
      throw refuse(`onWarning is a function, not ${describe(options.onWarning)}`)
    }
    const text = parametersText(params)
    const inner = await ask<NativeRows>(keepAlive, 'query', options, (...to) =>
      client.query(...to, sql, text, options.native ?? false, stored),
    )
    return new Rows(inner, keepAlive, options)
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
  async nextBatch(options?: CallOptions): Promise<Row[] | null> {
    if (this.#left.length > 0) return this.#left.splice(0).reverse()
    const rows = await this.#signal.read(() => this.#read(options))
    if (rows.length > 0) return rows
    this.#signal.forget()
    return null
  }

  async #read(options: CallOptions | undefined): Promise<Row[]> {
    for (;;) {
      const text = await ask<string | null>(this.#keepAlive, 'read rows', options, (...to) =>
        this.#native.nextBatch(...to),
      )
      if (text !== null) return rowsOf(text)
      for (const warning of JSON.parse(this.#native.takeWarnings()) as QueryWarning[]) this.#onWarning(warning)
    }
  }

  /**
   * Resolves with all remaining rows. An error closes the query.
   *
   * Rejects with `InvalidArgumentError` for a push query without `LIMIT`.
   */
  async all(): Promise<Row[]> {
    try {
      native(() => this.#native.checkFinite())
      const batches: Row[][] = []
      for (let batch; (batch = await this.nextBatch()) !== null;) batches.push(batch)
      return batches.flat()
    } catch (error) {
      // The first error is the one to report.
      await this.close().catch(() => undefined)
      throw error
    }
  }

  [Symbol.asyncIterator](): AsyncIterator<Row, undefined> {
    return {
      next: async () => {
        // Reversed, because `pop` takes constant time.
        if (this.#left.length === 0) this.#left = (await this.nextBatch())?.reverse() ?? []
        const value = this.#left.pop()
        return value === undefined ? { done: true, value } : { done: false, value }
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
