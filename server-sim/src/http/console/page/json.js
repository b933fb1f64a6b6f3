// Splits JSON text without parsing its values, because parsing would round large numbers and reorder fields.

const TOKEN = /"(?:[^"\\]|\\.)*"?|[{}[\],:]|[^\s"{}[\],:]+/gs

/**
 * Returns the name and the JSON text of each field of an object.
 * @param {string} text
 * @returns {Map<string, string>}
 */
export function fields(text) {
  const found = new Map()
  let [depth, name, start] = [0, '', -1]
  for (const { 0: token, index } of text.matchAll(TOKEN)) {
    if (depth === 1 && start >= 0 && (token === ',' || token === '}')) {
      found.set(JSON.parse(name), text.slice(start, index).trim())
      start = -1
    } else if (depth === 1 && start < 0) {
      if (token === ':') start = index + 1
      else name = token
    }
    if (token === '{' || token === '[') depth += 1
    if (token === '}' || token === ']') depth -= 1
  }
  return found
}

/** Extracts the objects from a JSON array or from JSON lines that arrive in pieces. */
export class ObjectSplitter {
  #pending = ''
  #depth = 0
  #isInString = false
  #isEscaped = false

  /**
   * @param {string} piece
   * @returns {string[]} the objects that end in this piece
   */
  push(piece) {
    const objects = []
    let start = 0
    for (let at = 0; at < piece.length; at += 1) {
      const character = piece[at]
      if (this.#isEscaped) this.#isEscaped = false
      else if (character === '"') this.#isInString = !this.#isInString
      else if (this.#isInString) this.#isEscaped = character === '\\'
      else if (character === '{' && this.#depth++ === 0) start = at
      else if (character === '}' && --this.#depth === 0) {
        objects.push(this.#pending + piece.slice(start, at + 1))
        this.#pending = ''
      }
    }
    if (this.#depth > 0) this.#pending += piece.slice(start)
    return objects
  }
}

/**
 * Indents JSON text.
 * @param {string} text
 */
export function indented(text) {
  let [made, depth, before] = ['', 0, '']
  const begin = () => '\n' + '  '.repeat(Math.min(depth, 40))
  for (const [token] of text.matchAll(TOKEN)) {
    if (token === '}' || token === ']') {
      depth -= 1
      made += before === '{' || before === '[' ? token : begin() + token
    } else {
      if (before === '{' || before === '[' || before === ',') made += begin()
      made += token === ':' ? ': ' : token
      if (token === '{' || token === '[') depth += 1
    }
    before = token
  }
  return made
}
