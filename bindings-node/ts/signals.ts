/** Lets consumers finish their work when the process is asked to end. */
import { constants } from 'node:os'

const SIGNALS = ['SIGTERM', 'SIGINT'] as const
/** They share one listener per signal, because Node reports more than ten listeners as a leak. */
const waiting = new Set<() => void>()
/** The functions that were called, and are still registered. */
const draining = new Set<() => void>()
let endDeferral: (() => void) | undefined

/**
 * Calls `drain` at the next SIGTERM or SIGINT. A second signal from outside has its default effect and ends the process.
 * Returns a function that unregisters `drain`, which must be called when its work is done.
 */
export function onSignal(drain: () => void): () => void {
  if (waiting.size === 0) SIGNALS.forEach((signal) => process.on(signal, drainAll))
  waiting.add(drain)
  return () => {
    stopWaiting(drain)
    if (draining.delete(drain) && draining.size === 0) endDeferral?.()
  }
}

function stopWaiting(drain: () => void): void {
  if (waiting.delete(drain) && waiting.size === 0) SIGNALS.forEach((signal) => process.off(signal, drainAll))
}

function drainAll(): void {
  for (const drain of [...waiting]) {
    if (draining.size === 0) endDeferral = deferOwnSignals()
    stopWaiting(drain)
    draining.add(drain)
    drain()
  }
}

/**
 * Defers the signals that the process sends to itself, until the returned function is called.
 *
 * Frameworks such as NestJS raise a signal again when their own shutdown is complete. A listener does not learn the
 * sender, so only `process.kill` can tell that signal from an operator's second one.
 */
function deferOwnSignals(): () => void {
  const { kill } = process
  let deferred: string | number | undefined
  let isOver = false
  const deferringKill: typeof kill = (pid, signal = 'SIGTERM') => {
    const isEnding = SIGNALS.some((name) => signal === name || signal === constants.signals[name])
    if (isOver || pid !== process.pid || !isEnding) return kill.call(process, pid, signal)
    deferred ??= signal
    return true
  }
  process.kill = deferringKill
  return () => {
    isOver = true
    if (process.kill === deferringKill) process.kill = kill
    // The listeners of the consumer's `closed` event run first.
    if (deferred !== undefined) setImmediate(() => process.kill(process.pid, deferred))
  }
}
