/** The second argument of a handler. */

/** The context of one handler call. */
export interface HandlerContext {
  /** The number of calls in this attempt, starting at 1. For the attempt, see the record's `deliveryCount`. */
  readonly tries: number
  /**
   * Aborted when the handler should give up. Each call has its own signal, which is not aborted after the call has
   * ended.
   *
   * The reason is an `AbortError` if the consumer is stopping (after `stopGraceMs`) or has lost its lease, or after a
   * seek. A handler can then throw to leave its records to the next consumer: neither `onError` nor `onFailure`
   * applies, and the attempt does not count. Otherwise `stop` waits for the handler, up to its timeout. On a job queue,
   * a stop by default aborts the signal only shortly before that timeout.
   *
   * The reason is a `TimeoutError` after `callTimeoutMs` or `maxAckExtensionMs`. The call has then failed.
   */
  readonly signal: AbortSignal
}

interface SignalSource {
  signal(): AbortSignal
}

class Context {
  readonly tries: number
  signal: AbortSignal | undefined = undefined
  readonly #source: SignalSource

  constructor(tries: number, source: SignalSource) {
    this.tries = tries
    this.#source = source
  }

  static #complete(context: Context, name: string | symbol): Context {
    if (name === 'signal') context.signal ??= context.#source.signal()
    return context
  }

  static readonly traps: ProxyHandler<Context> = {
    get: (context, name) => Context.#complete(context, name)[name as keyof Context],
    getOwnPropertyDescriptor: (context, name) =>
      Object.getOwnPropertyDescriptor(Context.#complete(context, name), name),
  }
}

/**
 * Returns a context that creates its signal on first use, because a signal costs more than a call. It is a proxy, since
 * `{ ...context }` would lose an inherited getter, and an own getter is slow to define.
 * @internal
 */
export function contextOf(tries: number, source: SignalSource): HandlerContext {
  return new Proxy(new Context(tries, source), Context.traps) as HandlerContext
}
