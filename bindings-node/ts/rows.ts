/** The `Rows` class, which iterates over the results of a push query. */
import type { CallOptions } from './calls.js'
import type { NativeRows } from './native.js'
import { ask, type KeepAlive } from './port.js'
import type { Row } from './resources.js'
import { putBigInt } from './values.js'

/** The JSON that `src/rows.rs` writes. */
interface Written {
  rows: Row[]
  large: [way: (string | number)[], digits: string][]
}

/**
 * An async iterable of the rows of a push query, returned by `client.query`. Leaving the loop closes it.
 *
 * Rows arrive in order and exactly once, even across reconnects. Prefetching is bounded. Integers outside the safe
 * range of `number` are `bigint`.
 */
export class Rows implements AsyncIterable<Row>, AsyncDisposable {
  #native: NativeRows
  #keepAlive: KeepAlive
  /** The rows of the current batch that the iterator has not returned yet, in reverse order. */
  #left: Row[] = []

  private constructor(inner: NativeRows, keepAlive: KeepAlive) {
    this.#native = inner
    this.#keepAlive = keepAlive
  }

  /** @internal */
  static of(inner: NativeRows, keepAlive: KeepAlive): Rows {
    return new Rows(inner, keepAlive)
  }

  /** Waits for at least one row and resolves with all available rows, or `null` after `close`. */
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
    this.#left = []
    await ask(this.#keepAlive, 'close query', undefined, (to) => this.#native.close(to))
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.close()
  }
}
