/** Logs the appends that have no outcome when the process exits, for example through `process.exit()`. */
import { log } from './logger.js'

/** The number of unresolved native calls by stream. */
const unresolved = new Map<string, number>()

/** Changes the number of unresolved native calls of a stream. The `exit` listener exists only while there are any. */
export function countUnresolved(stream: string, change: 1 | -1): void {
  if (unresolved.size === 0) process.on('exit', logUnresolved)
  const calls = (unresolved.get(stream) ?? 0) + change
  if (calls > 0) unresolved.set(stream, calls)
  else unresolved.delete(stream)
  if (unresolved.size === 0) process.off('exit', logUnresolved)
}

function logUnresolved(): void {
  for (const stream of unresolved.keys()) {
    log(
      'error',
      `the process exits while appends to stream "${stream}" are pending, so they may not be stored; close the producer first`,
    )
  }
}
