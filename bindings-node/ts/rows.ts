/** Push queries: the rows of a `SELECT` over streams as they come. */
import type { CallOptions } from './calls.js'
import type { NativeRows } from './native.js'
import { ask, type KeepAlive } from './port.js'
import type { Row } from './resources.js'
import { putBigInt } from './values.js'

/** What `src/rows.rs` writes. */
interface Written {
  rows: Row[]
  large: [way: (string | number)[], digits: string][]
}

/**
 * An async iterable of rows. Leaving the loop closes it. Made by `client.query`.
 *
 * Each row comes once, in the order of the results, also over lost connections. A bounded number is received ahead. Whole numbers
 * that a `number` does not hold are a `bigint`.
 */
export class Rows implements AsyncIterable<Row>, AsyncDisposable {
  #native: NativeRows
  #keepAlive: KeepAlive
  /** Of a batch, those that the iteration has not given yet. */
  #left: Row[] = []

  private constructor(inner: NativeRows, keepAlive: KeepAlive) {
    this.#native = inner
    this.#keepAlive = keepAlive
  }

  /** @internal */
  static of(inner: NativeRows, keepAlive: KeepAlive): Rows {
    return new Rows(inner, keepAlive)
  }

  /** Waits for the next row and gives it with those that are there already; `null` after `close`. */
  async nextBatch(options?: CallOptions): Promise<Row[] | null> {
    if (this.#left.length > 0) return this.#left.splice(0).reverse()
    const text = await ask<string>(this.#keepAlive, 'read rows', options, (...to) => this.#native.nextBatch(...to))
    const { rows, large } = JSON.parse(text) as Written
    for (const [way, digits] of large) putBigInt(rows, way, digits)
    return rows.length > 0 ? rows : null
  }

  [Symbol.asyncIterator](): AsyncIterator<Row, undefined> {
    return {
      next: async () => {
        // From behind, which costs the same for each.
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

  /** Ends the query, and a pending read, and removes what the server has for it. Idempotent; after an error it can be called again. */
  async close(): Promise<void> {
    this.#left = []
    await ask(this.#keepAlive, 'close query', undefined, (to) => this.#native.close(to))
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.close()
  }
}
