/** Turns native calls into promises. The native module delivers all results and events through one function. */
import type { CallOptions } from './calls.js'
import { CancelledError, TimeoutError, fromJson, native, withCause, type HStreamError } from './errors.js'
import { binding, type NativeLimits } from './native.js'
import { describe, refuse } from './values.js'

/** Maximum delay of a timer, in milliseconds. */
const MAX_TIMER_MS = 2 ** 31 - 1

type Receiver = (value: unknown, error: string | null) => void

const receivers = new Map<number, Receiver>()
let lastNumber = 0

/** Number of calls, over all clients, that keep the process alive. */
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

/** Counts the pending calls of one client. They keep the process alive unless `unref` was called. */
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

/** The abort callbacks of each signal. */
const aborts = new WeakMap<EventTarget, Set<() => void>>()
const abortAll = ({ target }: Event) => aborts.get(target!)?.forEach((abort) => abort())

/**
 * Calls `abort` when the signal is aborted. Returns a function that unregisters it.
 *
 * All callbacks of a signal share one listener, because Node reports more than ten listeners as a leak.
 */
export function onAbort(signal: AbortSignal, abort: () => void): () => void {
  const waiting = aborts.get(signal) ?? new Set()
  aborts.set(signal, waiting)
  if (waiting.size === 0) signal.addEventListener('abort', abortAll, { once: true })
  waiting.add(abort)
  return () => {
    // A remaining listener would keep the signal in memory.
    if (waiting.delete(abort) && waiting.size === 0) signal.removeEventListener('abort', abortAll)
  }
}

/**
 * Starts a native call and settles with its result.
 *
 * @param what the operation, for error messages.
 * @param begin makes the call with the receiver's id and the limits, if any.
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
  // Created after the `await`, so that the stack trace includes the application's callers.
  const failure = fromJson(error)
  if (signal?.aborted && failure instanceof CancelledError) throw withCause(failure, signal.reason)
  throw value === null ? failure : withCause(failure, value)
}

/** Refuses a timeout that is not a number. */
function checkTimeout(timeoutMs: unknown): void {
  if (timeoutMs !== undefined && typeof timeoutMs !== 'number') {
    throw refuse(`timeoutMs is a number, not ${describe(timeoutMs)}`)
  }
}

/** Refuses the limits of a wait in JavaScript if they are invalid or have passed. */
export function checkLimits(what: string, { signal, timeoutMs }: CallOptions): void {
  if (signal?.aborted) throw cancelled(`${what}: aborted before it began`, signal, false)
  checkTimeout(timeoutMs)
  if (timeoutMs !== undefined && !(timeoutMs >= 0))
    throw refuse(`timeoutMs: ${timeoutMs} is not a valid number of milliseconds`)
}

/** Calls `giveUp` when the signal is aborted or the time is over. Returns a function that ends the watch. */
export function watchLimits(
  what: string,
  { signal, timeoutMs }: CallOptions,
  giveUp: (error: (mayHaveBeenApplied: boolean) => HStreamError) => void,
): () => void {
  const forget = signal && onAbort(signal, () => giveUp((applied) => cancelled(`${what}: aborted`, signal, applied)))
  const late = `${what}: timed out: it did not end within ${timeoutMs} ms`
  const timeOut = () => giveUp((mayHaveBeenApplied) => new TimeoutError(late, { kind: 'timeout', mayHaveBeenApplied }))
  const timer = timeoutMs === undefined ? undefined : setTimeout(timeOut, Math.min(timeoutMs, MAX_TIMER_MS))
  return () => {
    forget?.()
    clearTimeout(timer)
  }
}

/** The result of a native call. */
interface Answer {
  value: unknown
  error: string | null
}

/** The error of a call whose signal was aborted. */
export function cancelled(message: string, signal: AbortSignal, mayHaveBeenApplied: boolean): CancelledError {
  return withCause(new CancelledError(message, { kind: 'cancelled', mayHaveBeenApplied }), signal.reason)
}

/** Runs a clean-up function after an object is garbage-collected. */
export const afterwards = new FinalizationRegistry((end: () => void) => end())

/** Receives native messages for an object, without keeping the object or the process alive. */
export function listen<Owner extends object, Message>(
  owner: Owner,
  receive: (owner: Owner, message: Message) => void,
): number {
  const weak = new WeakRef(owner)
  const to = receiver((message) => {
    const alive = weak.deref()
    if (alive !== undefined) receive(alive, message as Message)
  })
  afterwards.register(owner, () => receivers.delete(to))
  return to
}

/** Receives native messages until `stop` is called. */
export function serve<Message>(receive: (message: Message) => void): { to: number; stop: () => void } {
  const to = receiver((message) => receive(message as Message))
  return { to, stop: () => receivers.delete(to) }
}
