// Routing: the URL fragment holds all the state that a link must restore.

/**
 * @typedef {object} Address
 * @property {string[]} path such as `['streams', 'orders']`
 * @property {URLSearchParams} query
 */

/** @returns {Address} the address that the browser shows */
export function address() {
  return parse(location.hash)
}

/**
 * @param {string} hash
 * @returns {Address}
 */
export function parse(hash) {
  const [path = '', ...query] = hash.replace(/^#?\/?/, '').split('?')
  const words = path.split('/').filter((word) => word !== '')
  return { path: words.map(decoded), query: new URLSearchParams(query.join('?')) }
}

/**
 * @param {string[]} path
 * @param {{ [name: string]: string | number | boolean | null }} [query] empty values are omitted
 * @returns {string} the address for a link
 */
export function link(path, query = {}) {
  const given = Object.entries(query).filter(([, value]) => value !== '' && value !== null && value !== false)
  const asked = new URLSearchParams(given.map(([name, value]) => [name, String(value)])).toString()
  return '#/' + path.map(encodeURIComponent).join('/') + (asked === '' ? '' : '?' + asked)
}

/** @param {string} word */
function decoded(word) {
  try {
    return decodeURIComponent(word)
  } catch {
    return word
  }
}
