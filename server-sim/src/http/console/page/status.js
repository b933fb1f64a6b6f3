// The status of a query, a table, a view or a connector.

import { tag } from './elements.js'

/** @typedef {{ status: string | null, trouble?: string | null }} Task */

/** @type {{ [status: string]: string }} */
const MARKS = { RUNNING: 'good', NEW: 'warn', RESUMING: 'warn', ABORTED: 'bad', FAILED: 'bad' }

/** @param {Task} task */
export function mark({ status, trouble = null }) {
  const plain = MARKS[status ?? ''] ?? 'off'
  return plain === 'good' && trouble !== null ? 'warn' : plain
}

/** @param {Task} task */
export function status(task) {
  return tag(mark(task), task.status?.toLowerCase())
}
