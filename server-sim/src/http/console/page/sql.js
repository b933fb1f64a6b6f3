// The SQL editor, with a table of results that updates while a statement runs.

import { address, link } from './address.js'
import { dialog } from './dialog.js'
import { element, fill } from './elements.js'
import { unnested } from './listing.js'
import { resultTable } from './results.js'
import { reason } from './server.js'
import { isAboutResources, isChange, isDestructive, returnsRows, run } from './statement.js'
import { count, counted, stored } from './text.js'

/** @import { Row } from './statement.js' */

/**
 * @typedef {object} Outcome
 * @property {{ number: number, row: Row }[]} rows
 * @property {number} received
 * @property {string[]} warnings
 * @property {boolean} isLive
 * @property {boolean} isChange whether the statement changes rows
 * @property {number} [rowCount] the number of rows that it has changed
 * @property {'running' | 'ended' | 'stopped' | 'limited' | 'failed'} state
 * @property {string} failure
 */

/** Maximum rows shown: the first ones of a finite result, or the newest ones of a live result. */
const MAX_ROWS = 500
/** Minimum interval between updates of the table. */
const RENDER_MS = 250

/** The text in the editor, kept while the user visits other views. */
let draft = ''

/** @returns {import('./main.js').Tool} */
export function sql() {
  return { title: 'SQL', open }
}

/**
 * @param {Element} container
 * @param {AbortSignal} left
 */
function open(container, left) {
  const editor = element('textarea', {
    rows: '6',
    'aria-label': 'Statement',
    spellcheck: 'false',
    autocapitalize: 'off',
    placeholder: 'SELECT * FROM orders EMIT CHANGES;',
  })
  // A link only fills the editor. Another site must not be able to run a statement.
  editor.value = draft = address().query.get('statement') ?? draft
  const start = element('button', { type: 'submit', class: 'primary' }, 'Run')
  const stop = element('button', { type: 'button', disabled: true }, 'Stop')
  const hint = element('span', { class: 'note' }, 'Ctrl+Enter runs the statement, or the selected text.')
  const form = element('form', { class: 'editor' }, editor, element('div', { class: 'actions' }, start, stop, hint))
  const results = element('div', { class: 'results' })
  let running = new AbortController()

  /** @param {string} statement */
  async function execute(statement) {
    running.abort()
    const own = (running = new AbortController())
    // The configuration of a connector has secrets, which must stay out of the browser's history.
    const hasSecrets = /\bCONNECTOR\b/i.test(editor.value)
    history.replaceState(null, '', link(['sql'], { statement: hasSecrets ? null : editor.value }))
    stop.disabled = false
    await follow(statement, AbortSignal.any([own.signal, left]), (outcome) => own === running && show(results, outcome))
    if (own === running) stop.disabled = true
  }

  form.addEventListener('submit', (event) => {
    event.preventDefault()
    const statement = editor.value.slice(editor.selectionStart, editor.selectionEnd).trim() || editor.value
    if (statement.trim() === '') return
    if (!isDestructive(statement)) return void execute(statement)
    dialog({
      title: 'Run this statement?',
      content: [
        element('p', {}, 'It can permanently delete records, rows or state.'),
        element('pre', {}, stored(statement)),
      ],
      verb: 'Run',
      isDestructive: true,
      submit: async () => (execute(statement), null),
    })
  })
  editor.addEventListener('input', () => (draft = editor.value))
  editor.addEventListener('keydown', (event) => {
    if (event.key !== 'Enter' || !(event.ctrlKey || event.metaKey)) return
    event.preventDefault()
    form.requestSubmit()
  })
  stop.addEventListener('click', () => running.abort())
  fill(container, element('h1', { tabindex: '-1' }, 'SQL'), form, results)
}

/**
 * Runs a statement, and reports its outcome whenever that has changed.
 * @param {string} statement
 * @param {AbortSignal} signal
 * @param {(outcome: Outcome) => void} report
 */
async function follow(statement, signal, report) {
  /** @type {Outcome} */
  const outcome = {
    rows: [],
    received: 0,
    warnings: [],
    isLive: false,
    isChange: isChange(statement),
    state: 'running',
    failure: '',
  }
  let timer = 0
  const changed = () => (timer ||= setTimeout(() => ((timer = 0), report(outcome)), RENDER_MS))
  /** @param {Row} row */
  function add(row) {
    if (outcome.rows.length === MAX_ROWS) {
      if (!outcome.isLive) outcome.state = 'limited'
      if (!outcome.isLive) return false
      outcome.rows.shift()
    }
    outcome.rows.push({ number: ++outcome.received, row })
    changed()
    return true
  }
  /** @param {Row} row */
  function addReply(row) {
    if (row.has('row_count')) outcome.rowCount = Number(row.get('row_count'))
    else if (row.has('warning')) outcome.warnings.push(JSON.parse(row.get('warning') ?? '""'))
    else return add(row)
    return true
  }
  const addRow = outcome.isChange && !returnsRows(statement) ? addReply : add
  report(outcome)
  try {
    await run(statement, signal, {
      start(isLive) {
        outcome.isLive = isLive
        changed()
      },
      row: isAboutResources(statement) ? (row) => unnested(row).every(add) : addRow,
      warnings(messages) {
        outcome.warnings = messages
        changed()
      },
    })
    if (outcome.state === 'running') outcome.state = 'ended'
  } catch (error) {
    outcome.state = signal.aborted ? 'stopped' : 'failed'
    const isLost = error instanceof TypeError
    const lost = 'The response broke off, so the rows are incomplete. A change may have been applied.'
    outcome.failure = isLost ? lost : reason(error)
  }
  clearTimeout(timer)
  report(outcome)
}

/** @param {Outcome} outcome */
function summary({ state, received, isLive, isChange, rowCount }) {
  if (rowCount !== undefined) return `Done: ${counted(rowCount, 'row')} changed.`
  if (isChange && state === 'stopped') return 'Stopped waiting. The change may have been applied.'
  if (isChange && state === 'limited') return `Done. The first ${count(MAX_ROWS)} rows are shown.`
  const rows = counted(received, 'row') + (received > MAX_ROWS ? `, of which the newest ${MAX_ROWS} are shown` : '')
  return {
    running: isLive ? `Live: ${rows}. The newest row is first.` : 'Running …',
    ended: received === 0 ? 'Done. No rows.' : `Done: ${rows}.`,
    stopped: `Stopped after ${rows}.`,
    limited: `The first ${count(MAX_ROWS)} rows are shown, and the statement was stopped. There are more.`,
    failed: received === 0 ? 'Failed.' : `Failed after ${rows}.`,
  }[state]
}

/**
 * @param {Element} container
 * @param {Outcome} outcome
 */
function show(container, outcome) {
  // A live count would be announced without end.
  const role = outcome.state === 'running' ? null : 'status'
  fill(
    container,
    element('div', { class: 'progress' }, element('p', { role }, summary(outcome))),
    element(
      'div',
      {},
      outcome.state === 'failed' ? element('pre', { class: 'failure', role: 'alert' }, stored(outcome.failure)) : null,
      outcome.warnings.map((text) => element('p', { class: 'warning' }, stored(text))),
    ),
    resultTable('Results', outcome.rows, outcome.isLive),
  )
}
