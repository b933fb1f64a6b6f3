/** `connect`, and the callbacks with which an application supplies tokens and addresses. */
import type { CallOptions } from './calls.js'
import { HStreamClient } from './client.js'
import { startLogging } from './logger.js'
import { binding, type NativeClient, type Question } from './native.js'
import type { ClientOptions } from './options.js'
import { KeepAlive, ask, port, serve } from './port.js'
import { Tracing, type TracerProvider } from './tracing.js'
import { describe, messageOf, refuse, toText } from './values.js'

/** An authentication token and its lifetime. */
export interface Token {
  /** Sent as `Basic <token>`. A token that starts with `Basic ` or `Bearer ` is sent unchanged. */
  token: string
  /**
   * Lifetime in milliseconds. The client renews the token shortly before it expires. Default: until a server rejects
   * it.
   */
  validForMs?: number | undefined
}

/** Options of `connect`: the client options, two callbacks and tracing. */
export interface ConnectOptions extends ClientOptions, CallOptions {
  /**
   * Returns the token for the `authorization` header. Called before the first call, shortly before the token expires,
   * and when a server rejects it.
   */
  tokenProvider?: (() => string | Token | Promise<string | Token>) | undefined
  /** Returns the addresses of a host, instead of the system resolver. Called for every new connection. */
  nameResolver?: ((host: string) => readonly string[] | Promise<readonly string[]>) | undefined
  /**
   * Creates OpenTelemetry spans for appends and handlers, and passes the trace context in the attributes of records.
   * `true` uses the global tracer provider. Needs the package `@opentelemetry/api`. Default: false.
   */
  tracing?: boolean | TracerProvider | undefined
}

/**
 * Connects to a cluster.
 *
 * It fails if no server is running. With `lazyConnect`, it resolves at once, and the first call waits for a server.
 *
 * @param url `hstream://host:6570,host2`, or `hstreams://...` for TLS. One reachable node is enough.
 * @param options see `ConnectOptions`. `signal` aborts the attempt.
 */
export async function connect(url: string, options: ConnectOptions = {}): Promise<HStreamClient> {
  const { signal, timeoutMs, tokenProvider, nameResolver, tracing: traced, ...settings } = options
  const tracing = Tracing.of(traced)
  startLogging()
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
    return HStreamClient.of(inner, keepAlive, tracing, stop)
  } catch (error) {
    stop()
    throw error
  }
}

/** Serves the core's requests to an application callback. */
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
