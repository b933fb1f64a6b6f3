/** The way between promises and the native half, which tells everything through one function. */
import type { CallOptions } from './calls.js'
import { CancelledError, fromJson, native, withCause } from './errors.js'
import { binding, type NativeLimits } from './native.js'
import { describe, refuse } from './values.js'

type Receiver = (value: unknown, error: string | null) => void

const receivers = new Map<number, Receiver>()
let lastNumber = 0

/** Calls of all clients that keep the process alive. */
let holding = 0

export const port = new binding.NativePort((to, error, value) => receivers.get(to)?.(value, error))

function receiver(receive: Receiver): number {
  lastNumber += 1
  receivers.set(lastNumber, receive)
  return lastNumber
}

function hold(calls: number): void {
  const held = holding > 0
  holding += calls
  if (held !== holding > 0) port.hold(!held)
}

/** The pending calls of one client: they keep the process alive unless the client was told not to. */
export class KeepAlive {
  #calls = 0
  #holds = true

  add(calls: 1 | -1): void {
    this.#calls += calls
    if (this.#holds) hold(calls)
  }

  /** Whether pending calls keep the process alive. */
  set holds(holds: boolean) {
    if (holds !== this.#holds) hold(holds ? this.#calls : -this.#calls)
    this.#holds = holds
  }
}

/** What is to be done when a signal is aborted. */
const aborts = new WeakMap<EventTarget, Set<() => void>>()
const abortAll = ({ target }: Event) => aborts.get(target!)?.forEach((abort) => abort())

/**
 * Calls `abort` when the signal is aborted, unless what this gives was called before.
 *
 * A signal has one listener for everything that is under way: Node takes more than ten of them for a leak.
 */
export function onAbort(signal: AbortSignal, abort: () => void): () => void {
  const waiting = aborts.get(signal) ?? new Set()
  aborts.set(signal, waiting)
  if (waiting.size === 0) signal.addEventListener('abort', abortAll, { once: true })
  waiting.add(abort)
  return () => {
    // A listener that is left would keep the signal in memory.
    if (waiting.delete(abort) && waiting.size === 0) signal.removeEventListener('abort', abortAll)
  }
}

/**
 * Begins a native call; the promise settles with its answer.
 *
 * @param what for messages: what is done.
 * @param begin hands over the call with the number that its answer is for, and its limits if it has any.
 */
export async function ask<T>(
  keepAlive: KeepAlive,
  what: string,
  options: CallOptions | undefined,
  begin: (to: number, limits: NativeLimits | undefined) => void,
): Promise<T> {
  const { signal, timeoutMs } = options ?? {}
  if (signal?.aborted) throw cancelled(`${what}: aborted before it began`, signal, false)
  checkTimeout(timeoutMs)
  let limits: NativeLimits | undefined
  if (signal !== undefined || timeoutMs !== undefined) limits = native(() => new binding.Limits(timeoutMs))
  let to = 0
  keepAlive.add(1)
  const forget = signal && onAbort(signal, () => limits?.cancel())
  let answer: Answer
  try {
    answer = await new Promise<Answer>((resolve) => {
      to = receiver((value, error) => resolve({ value, error }))
      native(() => begin(to, limits))
    })
  } finally {
    receivers.delete(to)
    forget?.()
    keepAlive.add(-1)
  }
  const { value, error } = answer
  if (error === null) return value as T
  // Made behind the `await`, the error names the calls of the application that wait for it.
  const failure = fromJson(error)
  if (signal?.aborted && failure instanceof CancelledError) throw withCause(failure, signal.reason)
  throw value === null ? failure : withCause(failure, value)
}

/** Refuses a timeout that is not a number. */
export function checkTimeout(timeoutMs: unknown): void {
  if (timeoutMs !== undefined && typeof timeoutMs !== 'number') {
    throw refuse(`timeoutMs is a number, not ${describe(timeoutMs)}`)
  }
}

/** What the native half tells about the end of a call. */
interface Answer {
  value: unknown
  error: string | null
}

/** The error of a call whose signal was aborted. */
export function cancelled(message: string, signal: AbortSignal, mayHaveBeenApplied: boolean): CancelledError {
  return withCause(new CancelledError(message, { kind: 'cancelled', mayHaveBeenApplied }), signal.reason)
}

/** What is to be done when an object was collected. */
export const afterwards = new FinalizationRegistry((end: () => void) => end())

/** Receives what the native half tells an object; that keeps neither the object in memory nor the process alive. */
export function listen<Owner extends object, Message>(
  owner: Owner,
  receive: (owner: Owner, told: Message) => void,
): number {
  const weak = new WeakRef(owner)
  const to = receiver((told) => {
    const alive = weak.deref()
    if (alive !== undefined) receive(alive, told as Message)
  })
  afterwards.register(owner, () => receivers.delete(to))
  return to
}

/** Receives what the native half tells until `stop` is called. */
export function serve<Message>(receive: (told: Message) => void): { to: number; stop: () => void } {
  const to = receiver((told) => receive(told as Message))
  return { to, stop: () => receivers.delete(to) }
}
