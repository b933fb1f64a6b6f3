/** Limits how long handlers keep timers and I/O waiting. */
import { performance } from 'node:perf_hooks'
import * as timers from 'node:timers'

/** How long handlers may follow each other in one turn of the event loop. */
const TURN_MS = 2

// Fake timers that a test installs later must not stall the handlers.
const { setImmediate } = timers
const now = performance.now.bind(performance)

/** 0 until a handler is due in this turn. */
let turnEnd = 0
let waiting: (() => void)[] = []

/** Whether handlers have used up their time in this turn. */
export function isTurnOver(): boolean {
  if (turnEnd !== 0) return now() > turnEnd
  turnEnd = now() + TURN_MS
  setImmediate(nextTurn)
  return false
}

/** Calls `resume` after timers and I/O have run. Use it only if the turn is over. */
export function inNextTurn(resume: () => void): void {
  waiting.push(resume)
}

function nextTurn(): void {
  const due = waiting
  waiting = []
  turnEnd = 0
  if (due.length === 0) return
  // Begins the turn, so that the time of the first handler counts.
  isTurnOver()
  for (const resume of due) resume()
}
