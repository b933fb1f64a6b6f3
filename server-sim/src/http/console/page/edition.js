// The edition of this browser's requests. A link such as `/?edition=2028` chooses it, and the browser remembers it.

const NEWEST = '2028'
const YEARS = ['2027', NEWEST]
const KEY = 'edition'

/** @type {string | undefined} */
let chosen

/** @returns {{ [name: string]: string }} */
export function editionHeader() {
  return chosen ? { 'x-hstream-edition': chosen } : {}
}

/**
 * Restores the choice. The button shows it, and switches between no edition and the newest.
 * @param {HTMLElement} toggle
 */
export function offerEdition(toggle) {
  const choose = (/** @type {string | undefined} */ year) => {
    chosen = year
    toggle.textContent = `Edition: ${year ?? 'none'}`
    withStorage((storage) => (year ? storage.setItem(KEY, year) : storage.removeItem(KEY)))
  }
  const url = new URL(location.href)
  const wanted = url.searchParams.get(KEY) ?? withStorage((storage) => storage.getItem(KEY))
  choose(YEARS.find((year) => year === wanted))
  if (url.searchParams.has(KEY)) {
    // A reload must not undo a later choice.
    url.searchParams.delete(KEY)
    history.replaceState(null, '', url)
  }
  toggle.addEventListener('click', () => choose(chosen ? undefined : NEWEST))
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
