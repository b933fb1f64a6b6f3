// Actions: dialogs that ask first, and the notice that reports a result.

import { button, element, fill } from './elements.js'
import { reason } from './server.js'
import { stored } from './text.js'

/** @import { Content } from './content.js' */

/** @typedef {(name: string) => string} Values returns the value of a field */

/**
 * @typedef {object} Action
 * @property {Content} title
 * @property {Content} content explanations and fields
 * @property {string} verb the label of the button that confirms
 * @property {boolean} [isDestructive]
 * @property {(values: Values, signal: AbortSignal) => Promise<Content>} [preview] describes the effect of the current values
 * @property {(values: Values) => Promise<Content>} submit resolves to the notice
 */

/** Debounce delay of a preview. */
const PREVIEW_MS = 200
/** Time for which the notice of a success stays. */
const NOTICE_MS = 10_000

const notices = /** @type {HTMLElement} */ (document.getElementById('notice'))
let noticeTimer = 0

/**
 * Shows the result of an action. An error stays until it is dismissed.
 * @param {'good' | 'bad' | 'off'} mark
 * @param {Content} content
 */
export function notify(mark, content) {
  const dismiss = () => notices.replaceChildren()
  const text = element('p', { class: `tag ${mark}` }, element('span', {}, content))
  const shown = element('div', {}, text, button('Dismiss', dismiss))
  notices.replaceChildren(shown)
  clearTimeout(noticeTimer)
  if (mark === 'good') noticeTimer = setTimeout(dismiss, NOTICE_MS)
  return shown
}

/** @param {Content} notice */
function done(notice) {
  if (notice !== null) notify('good', notice)
  // Makes the view refresh at once.
  dispatchEvent(new Event('acted'))
}

/**
 * Runs an action that needs no confirmation.
 * @param {() => Promise<Content>} action resolves to the notice
 */
export function act(action) {
  action().then(done, (error) => notify('bad', stored(reason(error))))
}

/**
 * Opens a modal dialog, and runs the action when the user confirms it.
 * @param {Action} action
 */
export function dialog({ title, content, verb, isDestructive, preview, submit }) {
  const effect = element('div', { class: 'effect', role: 'status' })
  const failure = element('div', { role: 'alert' })
  const confirm = element('button', { type: 'submit', class: isDestructive ? 'danger' : 'primary' }, verb)
  const close = () => shown.close()
  const buttons = element('div', { class: 'actions' }, button('Cancel', close), confirm)
  const form = element('form', {}, element('h2', { id: 'dialog-title' }, title), content, effect, failure, buttons)
  const shown = element('dialog', { 'aria-labelledby': 'dialog-title' }, form)
  /** @type {Values} */
  const values = (name) => /** @type {HTMLInputElement | null} */ (form.elements.namedItem(name))?.value ?? ''
  const problem = (/** @type {unknown} */ error) => element('p', { class: 'failure' }, stored(reason(error)))

  let [previewing, timer] = [new AbortController(), 0]
  const showEffect = () => {
    if (preview === undefined) return
    previewing.abort()
    clearTimeout(timer)
    const { signal } = (previewing = new AbortController())
    // The user confirms only an effect that belongs to the current values.
    confirm.disabled = true
    effect.setAttribute('aria-busy', 'true')
    timer = setTimeout(async () => {
      let hasFailed = false
      const described = await preview(values, signal).catch((error) => {
        hasFailed = true
        return [problem(error), button('Try again', showEffect)]
      })
      if (signal.aborted) return
      effect.replaceChildren()
      fill(effect, described)
      effect.removeAttribute('aria-busy')
      confirm.disabled = hasFailed
    }, PREVIEW_MS)
  }
  form.addEventListener('input', ({ target }) => effect.contains(/** @type {Node} */ (target)) || showEffect())
  let isSubmitting = false
  form.addEventListener('submit', async (event) => {
    event.preventDefault()
    if (isSubmitting) return
    isSubmitting = true
    form.setAttribute('aria-busy', 'true')
    fill(failure)
    try {
      const notice = await submit(values)
      close()
      done(notice)
    } catch (error) {
      if (shown.open) fill(failure, problem(error))
      else notify('bad', stored(reason(error)))
    }
    form.removeAttribute('aria-busy')
    isSubmitting = false
  })
  addEventListener('hashchange', close)
  shown.addEventListener('close', () => {
    removeEventListener('hashchange', close)
    previewing.abort()
    shown.remove()
  })
  document.body.append(shown)
  shown.showModal()
  showEffect()
}
