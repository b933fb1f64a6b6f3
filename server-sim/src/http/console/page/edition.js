// The edition of this browser's requests. A link such as `/?edition=2027` chooses it, and the browser remembers it.

const YEAR = '2027'
const KEY = 'edition'

let isChosen = false

/** @returns {{ [name: string]: string }} */
export function editionHeader() {
  return isChosen ? { 'x-hstream-edition': YEAR } : {}
}

/**
 * Restores the choice, and lets a button show and change it.
 * @param {HTMLElement} toggle
 */
export function offerEdition(toggle) {
  const choose = (/** @type {boolean} */ isOn) => {
    isChosen = isOn
    toggle.textContent = `Edition: ${isOn ? YEAR : 'none'}`
    withStorage((storage) => (isOn ? storage.setItem(KEY, YEAR) : storage.removeItem(KEY)))
  }
  const url = new URL(location.href)
  choose((url.searchParams.get(KEY) ?? withStorage((storage) => storage.getItem(KEY))) === YEAR)
  if (url.searchParams.has(KEY)) {
    // A reload must not undo a later choice.
    url.searchParams.delete(KEY)
    history.replaceState(null, '', url)
  }
  toggle.addEventListener('click', () => choose(!isChosen))
}

/**
 * If the browser blocks its storage, the choice lasts until the page is closed.
 * @template T
 * @param {(storage: Storage) => T} use
 */
function withStorage(use) {
  try {
    return use(localStorage)
  } catch {
    return undefined
  }
}
