// The application shell: selects the view, polls the server and reports connection errors.

import { address } from './address.js'
import { connector, connectors } from './connectors.js'
import { element, fill } from './elements.js'
import { lineage } from './lineage.js'
import { condition, overview } from './overview.js'
import { queries, query } from './queries.js'
import { queue, queues } from './queues.js'
import { record } from './records.js'
import { search } from './search.js'
import { Refused, ask, reason } from './server.js'
import { sql } from './sql.js'
import { storage } from './storage.js'
import { stream, streams } from './streams.js'
import { subscription, subscriptions } from './subscriptions.js'
import { oneTable, tables } from './tables.js'
import { moment, stored } from './text.js'

/** @import { Overview } from './answers.js' */

/**
 * @typedef {object} View
 * @property {string} title
 * @property {() => string} path the path to poll
 * @property {(container: Element, answer: any) => void} show
 * @property {(signal: AbortSignal) => Promise<unknown>} [also] additional request, sent after rendering
 * @property {boolean} [isFixed] the content never changes, so it is not polled
 */

/**
 * A view that sends its own requests when the user asks for them.
 * @typedef {object} Tool
 * @property {string} title
 * @property {(container: Element, signal: AbortSignal) => void} open the signal aborts when the user leaves
 */

/** Poll interval of the current view. */
const VIEW_MS = 2000
/** Poll interval of the node states, in every view. */
const NODES_MS = 5000

const container = /** @type {HTMLElement} */ (document.getElementById('content'))
const trouble = /** @type {HTMLElement} */ (document.getElementById('trouble'))
const news = /** @type {HTMLElement} */ (document.getElementById('news'))
const served = /** @type {HTMLElement} */ (document.getElementById('served'))
const pause = /** @type {HTMLButtonElement} */ (document.getElementById('pause'))

let isPaused = false
/**
 * Failing polls of the view and of the nodes, with the time of the first failure and the reason.
 * @type {Map<'view' | 'nodes', { since: number, why: string }>}
 */
const lost = new Map()
/** The unhealthy nodes of the last response. */
let nodes = /** @type {Overview['nodes']} */ ([])
let shown = new AbortController()
let shownPath = ''

/** @returns {View | Tool} */
function chosen() {
  const [kind, name, part] = address().path
  switch (kind) {
    case 'streams':
      if (name === undefined) return streams()
      return part === 'find' ? search(name) : stream(name)
    case 'subscriptions':
      return name === undefined ? subscriptions() : subscription(name)
    case 'queues':
      return name === undefined ? queues() : queue(name)
    case 'connectors':
      return name === undefined ? connectors() : connector(name)
    case 'queries':
      return name === undefined ? queries() : query(name)
    case 'tables':
      return name === undefined ? tables() : oneTable(name)
    case 'lineage':
      return lineage()
    case 'storage':
      return storage()
    case 'sql':
      return sql()
    case 'records':
      return record(name ?? '')
    default:
      return overview()
  }
}

/** Resolves after `ms`, once the page is visible and not paused, or at once after an action. */
function next(/** @type {number} */ ms, /** @type {AbortSignal} */ signal) {
  return new Promise((resolve) => {
    let isDue = false
    const look = (/** @type {Event} [event] */ event = new Event('due')) => {
      if (!signal.aborted && event.type !== 'acted' && !(isDue && !document.hidden && !isPaused)) return
      clearTimeout(timer)
      for (const [target, event] of woken) target.removeEventListener(event, look)
      resolve(undefined)
    }
    const woken = /** @type {[EventTarget, string][]} */ ([
      [document, 'visibilitychange'],
      [pause, 'click'],
      [signal, 'abort'],
      [window, 'acted'],
    ])
    const timer = setTimeout(() => {
      isDue = true
      look()
    }, ms)
    for (const [target, event] of woken) target.addEventListener(event, look)
  })
}

/** @param {Overview['nodes'][0]} node */
function bad(node) {
  const since = node.since_ms === null ? null : [' since ', moment(node.since_ms)]
  const text = `Node ${node.id} is ${condition(node).word}`
  return element('p', { class: 'bad', 'data-key': String(node.id) }, text, since, '.')
}

/** Shows current problems. Screen readers do not announce unchanged text again. */
function showAlerts() {
  const [first] = [...lost.values()].sort((one, other) => one.since - other.since)
  // The overview lists the nodes itself.
  const nodeAlerts = address().path.length === 0 ? [] : nodes.map(bad)
  const text = () =>
    element('p', { class: 'bad' }, 'No response since ', moment(first.since), first.why, ' Retrying automatically.')
  fill(trouble, first === undefined ? nodeAlerts : text())
  document.body.classList.toggle('lost', first !== undefined)
}

/**
 * Sends a request and records whether the server responded.
 * @template T
 * @param {'view' | 'nodes'} about
 * @param {AbortSignal} signal
 * @param {() => Promise<T>} question
 * @returns {Promise<T | undefined>}
 * @throws {Refused} if the server rejects this request
 */
async function tracked(about, signal, question) {
  try {
    const answer = await question()
    if (lost.delete(about)) {
      if (lost.size === 0) news.textContent = 'The connection to the server is restored.'
      showAlerts()
    }
    return answer
  } catch (error) {
    if (signal.aborted) return undefined
    const isAway = !(error instanceof Refused) || error.status === 503
    if (!isAway) throw error
    const why = error instanceof Refused ? `: ${error.message}.` : '.'
    lost.set(about, { since: lost.get(about)?.since ?? Date.now(), why })
    showAlerts()
    return undefined
  }
}

/**
 * Returns the heading of the error view.
 * @param {unknown} error
 */
function errorTitle(error) {
  const titles = /** @type {{ [status: number]: string }} */ ({
    400: 'Invalid request',
    401: 'Authentication required',
    403: 'Access denied',
    404: 'Not found',
  })
  return (error instanceof Refused ? titles[error.status] : undefined) ?? 'Request failed'
}

/** Shows and polls the view of the current address until the address changes. */
async function show() {
  shown.abort()
  shown = new AbortController()
  const { signal } = shown
  const view = chosen()
  const path = address().path.join('/')
  let isOther = path !== shownPath
  shownPath = path
  document.title = `${view.title} · HStream`
  for (const entry of document.querySelectorAll('nav[aria-label="Views"] a')) {
    const isHere = entry.getAttribute('href') === `#/${address().path[0] ?? ''}`
    if (isHere) entry.setAttribute('aria-current', 'page')
    else entry.removeAttribute('aria-current')
  }
  showAlerts()
  if ('open' in view) {
    if (lost.delete('view')) showAlerts()
    const focused = document.activeElement?.getAttribute('name')
    container.replaceChildren()
    view.open(container, signal)
    if (isOther) arrive()
    else [...container.querySelectorAll('input')].find(({ name }) => name === focused)?.focus()
    return
  }
  while (!signal.aborted) {
    try {
      const answer = await tracked('view', signal, () => ask(view.path(), signal))
      if (signal.aborted) return
      if (answer !== undefined) {
        if (isOther) container.replaceChildren()
        view.show(container, answer)
        if (isOther) arrive()
        isOther = false
        // The view stays usable if the additional request fails.
        await tracked('view', signal, async () => view.also?.(signal)).catch(() => undefined)
        if (view.isFixed) return
      } else if (container.childElementCount === 0) {
        fill(container, element('p', { class: 'note' }, 'Waiting for the server.'))
      }
    } catch (error) {
      const text = reason(error)
      fill(
        container,
        element('h1', { tabindex: '-1' }, errorTitle(error)),
        element('p', { class: 'note' }, stored(text)),
      )
    }
    await next(VIEW_MS, signal)
  }
}

let isOpening = true

/** Moves the focus to the heading, so that screen readers announce the new view. */
function arrive() {
  if (!isOpening) container.querySelector('h1')?.focus({ preventScroll: true })
  if (!isOpening) scrollTo(0, 0)
  isOpening = false
}

/** Polls the node states, so that every view reports a lost node. */
async function follow() {
  const { signal } = new AbortController()
  let before = ''
  for (;;) {
    /** @type {Overview | undefined} */
    const seen = await tracked('nodes', signal, () => ask('overview', signal)).catch(() => undefined)
    if (seen !== undefined) {
      nodes = seen.nodes.filter((node) => condition(node).mark === 'bad')
      const now = nodes.map((node) => node.id).join(' ')
      if (before !== '' && now === '') news.textContent = 'All nodes have recovered.'
      before = now
      showAlerts()
      const token = seen.token === null ? null : ['Signed in as ', stored(seen.token), '. ']
      fill(served, token, `Served by node ${seen.node}, version ${seen.version}.`)
    }
    await next(NODES_MS, signal)
  }
}

pause.addEventListener(
  'click',
  () => {
    isPaused = !isPaused
    pause.setAttribute('aria-pressed', String(isPaused))
    pause.textContent = isPaused ? 'Updates paused' : 'Pause updates'
  },
  { capture: true },
)
document.getElementById('skip')?.addEventListener('click', (event) => {
  // The URL fragment selects the view and must not change.
  event.preventDefault()
  container.focus()
})
addEventListener('keydown', (event) => {
  const isTyping = event.target instanceof Element && event.target.closest('input, textarea, dialog') !== null
  if (event.key !== '/' || isTyping || event.ctrlKey || event.metaKey || event.altKey) return
  const field = document.getElementById('filter')
  if (field !== null) event.preventDefault()
  field?.focus()
})
addEventListener('hashchange', show)
show()
follow()
