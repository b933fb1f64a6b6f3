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
/** The calls of the next turn. */
let waiting: (() => void)[] = []
/** The calls of this turn that have not begun, the oldest last. */
let due: (() => void)[] = []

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
  setImmediate(resumeDue)
}

function nextTurn(): void {
  due = waiting.reverse().concat(due)
  waiting = []
  turnEnd = 0
}

/**
 * Begins waiting calls. Once the turn is over, each has a callback of its own, so that the promise of a call that has
 * blocked settles before the next call begins.
 */
function resumeDue(): void {
  if (due.length === 0) return
  // Begins the turn, so that the time of the first handler counts.
  isTurnOver()
  do due.pop()!()
  while (due.length > 0 && !isTurnOver())
}
