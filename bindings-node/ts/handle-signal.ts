/** Ties an open reader or query to the `AbortSignal` with which it was opened. */
import { afterwards, cancelled, onAbort } from './port.js'

/** Closes a handle when its signal is aborted. Reads then reject, so that a partial result does not look complete. */
export class HandleSignal {
  #what: string
  #close: () => Promise<void>
  #aborted: AbortSignal | undefined
  /** Stops watching the signal. */
  readonly forget: () => void = () => undefined

  constructor(what: string, signal: AbortSignal | undefined, close: () => Promise<void>) {
    this.#what = what
    this.#close = close
    if (signal === undefined) return
    // It may have been aborted while the handle opened.
    if (signal.aborted) this.#abort(signal)
    else afterwards.register(this, (this.forget = HandleSignal.#watch(signal, new WeakRef(this))))
  }

  /** Static, because a long-lived signal must not keep an abandoned handle open. */
  static #watch(signal: AbortSignal, weak: WeakRef<HandleSignal>): () => void {
    return onAbort(signal, () => {
      const alive = weak.deref()
      if (alive !== undefined) alive.#abort(signal)
    })
  }

  #abort(signal: AbortSignal): void {
    this.#aborted = signal
    // If the removal fails, the core retries it when the handle is collected or the client closes.
    this.#close().catch(() => undefined)
  }

  /** Runs a read. Rejects with `CancelledError` instead of reporting the end that an abort has caused. */
  async read<T>(read: () => Promise<T[]>): Promise<T[]> {
    this.#check()
    let items: T[]
    try {
      items = await read()
    } catch (error) {
      this.#check()
      throw error
    }
    if (items.length === 0) this.#check()
    return items
  }

  #check(): void {
    if (this.#aborted) throw cancelled(`${this.#what}: its signal was aborted`, this.#aborted, false)
  }
}
