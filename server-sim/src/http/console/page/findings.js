// The overview's list of findings, each with its remedy.

import { link } from './address.js'
import { command, element, fill, tag } from './elements.js'
import { ask, reason } from './server.js'
import { count, stored } from './text.js'

/** @import { Finding, Findings } from './answers.js' */

/** Minimum time between two lists, each of which makes all nodes run their checks. */
const PAUSE_MS = 5000
/** Number of findings that are shown until the user asks for all. */
const FIRST = 5

/**
 * Links to the page of an object, if it has one.
 * @param {string} kind
 * @param {string} name
 */
export function objectLink(kind, name) {
  const hasPage = ['stream', 'queue', 'subscription', 'connector', 'table'].includes(kind)
  // Hidden objects have names that users cannot choose.
  if (!/^\p{L}/u.test(name) || !(hasPage || kind === 'view' || kind === 'query')) return stored(name)
  // The query of a view can have another name, so the link searches for it.
  return element('a', { href: hasPage ? link([`${kind}s`, name]) : link(['queries'], { filter: name }) }, stored(name))
}

export function findings() {
  const container = element('div', { class: 'attention' }, element('p', { class: 'note' }, 'Checking …'))
  let [nextMs, showsAll, found] = [0, false, /** @type {Finding[]} */ ([])]
  container.addEventListener('click', ({ target }) => {
    if (!(target instanceof Element && target.matches('button.all'))) return
    showsAll = true
    show(container, found, showsAll)
  })
  /** @param {AbortSignal} signal */
  const refresh = async (signal) => {
    nextMs = Infinity
    try {
      found = /** @type {Findings} */ (await ask('/v1/findings', signal)).findings
      show(container, found, showsAll)
    } catch (error) {
      fill(container, element('p', { class: 'failure' }, 'The findings are unknown: ', stored(reason(error))))
    }
    nextMs = performance.now() + PAUSE_MS
  }
  return {
    container,
    /** A silent node delays the list, so the rest of the page does not wait for it. */
    look: (/** @type {AbortSignal} */ signal) => void (performance.now() >= nextMs && refresh(signal)),
  }
}

/**
 * @param {Element} container
 * @param {Finding[]} found
 * @param {boolean} showsAll
 */
function show(container, found, showsAll) {
  if (found.length === 0) return fill(container, element('p', { class: 'calm' }, tag('good', 'There are no findings.')))
  const shown = showsAll ? found : found.slice(0, FIRST)
  const all = element('button', { type: 'button', class: 'all' }, `Show all ${count(found.length)}`)
  fill(
    container,
    element('h2', {}, 'Findings'),
    element('ul', { 'aria-label': 'Findings' }, shown.map(item)),
    shown.length < found.length ? all : null,
  )
}

/**
 * @param {Finding} finding
 * @param {number} index
 */
function item({ code, severity, subject_kind: kind, subject, text, remedy, command: line }, index) {
  const sentence = (/** @type {string} */ clause) => stored(clause.charAt(0).toUpperCase() + clause.slice(1))
  const about =
    kind === 'store' ? element('a', { href: link(['storage']) }, kind) : [kind, ' ', objectLink(kind, subject)]
  return element(
    'li',
    { 'data-key': `${index} ${line}`, class: severity === 'warning' ? 'warn' : 'bad' },
    element('strong', {}, sentence(text)),
    element('p', {}, sentence(remedy), '.'),
    line === null ? null : command(line),
    element('p', { class: 'about' }, severity, ' · ', element('code', {}, code), ' · ', about),
  )
}
