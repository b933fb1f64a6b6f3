/** Calls functions when the process is asked to end. */

const SIGNALS = ['SIGTERM', 'SIGINT'] as const
/** They share one listener per signal, because Node reports more than ten listeners as a leak. */
const waiting = new Set<() => void>()

/**
 * Calls `act` at the next SIGTERM or SIGINT. A second signal has its default effect and ends the process. Returns a
 * function that unregisters `act`.
 */
export function onSignal(act: () => void): () => void {
  if (waiting.size === 0) SIGNALS.forEach((signal) => process.on(signal, actAll))
  waiting.add(act)
  return () => forget(act)
}

function forget(act: () => void): void {
  if (waiting.delete(act) && waiting.size === 0) SIGNALS.forEach((signal) => process.off(signal, actAll))
}

function actAll(): void {
  for (const act of [...waiting]) {
    forget(act)
    act()
  }
}
