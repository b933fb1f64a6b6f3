/** Limits the number and the duration of asynchronous validations. */
import { TimeoutError } from './errors.js'

/** How many validations of one producer, consumer, reader or query run at the same time. */
const MAX_RUNNING = 64
const TIMEOUT_MS = 60_000

/** The pending result of an asynchronous schema. A decoded value may be a promise itself. */
export class AsyncValue<T = unknown> {
  constructor(readonly promise: Promise<T>) {
    // The call that would have waited for it can fail for another reason.
    promise.catch(() => undefined)
  }
}

export type MaybeAsync<T> = T | AsyncValue<T>

export function promiseOf<T>(result: MaybeAsync<T>): T | Promise<T> {
  return result instanceof AsyncValue ? result.promise : result
}

export class Validations {
  #running = 0
  #waiting: (() => void)[] = []
  /** The oldest waiting validations, in reverse order. */
  #due: (() => void)[] = []

  /** Whether the next validation will start later. */
  get isFull(): boolean {
    return this.#running >= MAX_RUNNING
  }

  /** Runs a validation. A synchronous one returns or throws at once, unless it has to wait for others. */
  run<T>(validate: () => MaybeAsync<T>): MaybeAsync<T> {
    if (this.isFull) {
      const turn = new Promise<void>((resolve) => this.#waiting.push(resolve))
      return new AsyncValue(turn.then(() => this.#limited(validate)))
    }
    const result = validate()
    if (!(result instanceof AsyncValue)) return result
    this.#running += 1
    return new AsyncValue(this.#limited(() => result))
  }

  async #limited<T>(validate: () => MaybeAsync<T>): Promise<T> {
    let timer: NodeJS.Timeout | undefined
    const late = new Promise<never>((_, reject) => {
      const message = `the schema has not validated the value within ${TIMEOUT_MS / 1000} s; check its asynchronous parts`
      timer = setTimeout(() => reject(new TimeoutError(message, { kind: 'timeout' })), TIMEOUT_MS)
    })
    try {
      return await Promise.race([promiseOf(validate()), late])
    } finally {
      clearTimeout(timer)
      this.#startNext()
    }
  }

  #startNext(): void {
    if (this.#due.length === 0) this.#due = this.#waiting.splice(0).reverse()
    const next = this.#due.pop()
    if (next === undefined) this.#running -= 1
    else next()
  }
}
