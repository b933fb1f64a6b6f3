// Observes a running client: its log, and conditions that become true later.
import assert from 'node:assert/strict'
import { setTimeout as sleep } from 'node:timers/promises'

import { setLogger } from '../dist/index.js'
import { HANG_MS } from './deadlines.mjs'

/** Collects the log of a test as lines of level and message. */
export function logged(t, options) {
  const lines = []
  const methods = ['debug', 'info', 'warn', 'error'].map((level) => [level, (text) => lines.push(`${level} ${text}`)])
  setLogger(Object.fromEntries(methods), options)
  t.after(() => setLogger(undefined))
  return lines
}

export async function until(isDone) {
  for (const deadline = Date.now() + HANG_MS; !(await isDone()); await sleep(5)) {
    assert.ok(Date.now() < deadline, `${isDone}`)
  }
}

/** Blocks the event loop. */
export function block(ms) {
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms)
}
