// DOM helpers. Text is always set as text and never parsed as markup.

/** @import { Content } from './content.js' */

/**
 * @template {keyof HTMLElementTagNameMap} Name
 * @param {Name} name
 * @param {{ [attribute: string]: string | boolean | null | undefined }} attributes null, undefined and false values are omitted
 * @param {...Content} content
 * @returns {HTMLElementTagNameMap[Name]}
 */
export function element(name, attributes, ...content) {
  const made = document.createElement(name)
  for (const [attribute, value] of Object.entries(attributes)) {
    if (value === true) made.setAttribute(attribute, '')
    else if (typeof value === 'string') made.setAttribute(attribute, value)
  }
  made.append(...nodes(content))
  return made
}

/**
 * @param {Content} content
 * @returns {(Node | string)[]}
 */
function nodes(content) {
  if (content === null || content === undefined) return []
  if (Array.isArray(content)) return content.flatMap(nodes)
  return [typeof content === 'number' ? String(content) : content]
}

/** @type {WeakMap<Element, Element>} the content of each slot */
const slotted = new WeakMap()
/** @type {WeakMap<Element, string>} the key of each content */
const slotKeys = new WeakMap()
let slots = 0

/**
 * Reserves a place for an element that updates itself. `fill` leaves it attached, so it keeps its scroll position.
 * @param {Element} content
 */
export function slot(content) {
  if (!slotKeys.has(content)) slotKeys.set(content, `slot ${++slots}`)
  const made = element('div', { 'data-slot': true, 'data-own': true, 'data-key': slotKeys.get(content) })
  slotted.set(made, content)
  return made
}

/**
 * Updates an element's content in place. Unchanged nodes stay, which preserves selection and focus.
 * @param {Element} container
 * @param {...Content} content
 */
export function fill(container, ...content) {
  const wanted = document.createElement('div')
  wanted.append(...nodes(content))
  const focused = document.activeElement
  match(container, wanted)
  for (const empty of container.querySelectorAll('[data-slot]:empty')) empty.append(slotted.get(empty) ?? '')
  // Moving a row removes its focus, so restore it.
  if (focused instanceof HTMLElement && focused !== document.activeElement && container.contains(focused)) {
    focused.focus({ preventScroll: true })
  }
}

/**
 * Patches the children of `place` to match those of `wanted`. Children with a `data-key` are matched by key,
 * not by position.
 * @param {Element} container
 * @param {Element} wanted
 */
function match(container, wanted) {
  const keyed = new Map()
  for (const child of container.children) {
    const key = child.getAttribute('data-key')
    if (key !== null) keyed.set(key, child)
  }
  // Remove the children whose keys are gone first, so that the others need not move.
  const kept = new Set([...wanted.children].map((child) => child.getAttribute('data-key')))
  for (const [key, child] of keyed) if (!kept.has(key)) child.remove()
  let at = container.firstChild
  for (const next of [...wanted.childNodes]) {
    const key = next instanceof Element ? next.getAttribute('data-key') : null
    const known = key === null ? at : (keyed.get(key) ?? null)
    if (known !== null && isLike(known, next)) {
      if (known === at) at = known.nextSibling
      else container.insertBefore(known, at)
      update(known, next)
    } else {
      container.insertBefore(next, at)
    }
  }
  while (at !== null) {
    const gone = at
    at = at.nextSibling
    gone.remove()
  }
}

/**
 * @param {Node} one
 * @param {Node} other
 */
function isLike(one, other) {
  if (one.nodeName !== other.nodeName) return false
  const key = (/** @type {Node} */ node) => (node instanceof Element ? node.getAttribute('data-key') : null)
  return key(one) === key(other)
}

/**
 * @param {Node} known
 * @param {Node} next
 */
function update(known, next) {
  if (!(known instanceof Element && next instanceof Element)) {
    if (known.nodeValue !== next.nodeValue) known.nodeValue = next.nodeValue
    return
  }
  // The view updates this element itself.
  if (known.hasAttribute('data-own')) return
  if (known instanceof HTMLElement && next instanceof HTMLElement) known.onclick = next.onclick
  for (const { name } of [...known.attributes]) if (!next.hasAttribute(name)) known.removeAttribute(name)
  for (const { name, value } of next.attributes) if (known.getAttribute(name) !== value) known.setAttribute(name, value)
  match(known, next)
}

/**
 * Renders a list of labels and values.
 * @param {[string, Content][]} known
 */
export function facts(known) {
  const fact = (/** @type {[string, Content]} */ [name, value]) =>
    element('div', { 'data-key': name }, element('dt', {}, name), element('dd', {}, value))
  return element('dl', { class: 'facts' }, known.map(fact))
}

/**
 * Renders a status word with a marker, so that the status is not conveyed by colour alone.
 * @param {string} mark `good`, `warn`, `bad` or `off`
 * @param {Content} word
 */
export function tag(mark, word) {
  return element('span', { class: `tag ${mark}` }, word)
}

/**
 * @param {string} label
 * @param {() => void} onClick
 * @param {'primary' | 'risky'} [look]
 */
export function button(label, onClick, look) {
  const made = element('button', { type: 'button', class: look }, label)
  made.onclick = () => onClick()
  return made
}

/**
 * Renders the title of a view.
 * @param {Content} way the link to the parent view
 * @param {Content} title
 * @param {...Content} actions
 */
export function heading(way, title, ...actions) {
  return [
    way === null ? null : element('p', { class: 'way' }, way),
    element(
      'div',
      { class: 'heading' },
      element('h1', { tabindex: '-1' }, title),
      element('div', { class: 'actions' }, actions),
    ),
  ]
}

/**
 * Renders a shell command with a copy button.
 * @param {string} text
 */
export function command(text) {
  const button = element('button', { type: 'button', 'aria-label': `Copy: ${text}` }, 'Copy')
  const shown = element('div', { class: 'command', 'data-own': true }, element('code', {}, text), button)
  button.addEventListener('click', async () => {
    button.textContent = (await copied(text)) ? 'Copied' : 'Copy manually'
    setTimeout(() => (button.textContent = 'Copy'), 2000)
  })
  return shown
}

/**
 * Copies text to the clipboard, which browsers allow only over TLS or on localhost.
 * @param {string} text
 */
async function copied(text) {
  try {
    await navigator.clipboard.writeText(text)
    return true
  } catch {
    return false
  }
}
