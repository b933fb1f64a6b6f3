// Requests to the server that served the page.

/** Request timeout. */
const WITHIN_MS = 10_000

/** The server responded with an error. */
export class Refused extends Error {
  /**
   * @param {number} status
   * @param {string} message
   */
  constructor(status, message) {
    super(message)
    this.status = status
  }
}

/**
 * @param {string} path relative to `/console/`
 * @param {AbortSignal} signal
 * @returns {Promise<any>} the response; undefined if there is nothing new
 * @throws {Refused} if the server responds with an error
 */
export async function ask(path, signal) {
  const both = AbortSignal.any([signal, AbortSignal.timeout(WITHIN_MS)])
  const response = await fetch('/console/' + path, { headers: { accept: 'application/json' }, signal: both })
  if (response.status === 204) return undefined
  if (response.ok) return response.json()
  const body = await response.json().catch(() => ({}))
  throw new Refused(response.status, body.message ?? `the server responded with status ${response.status}`)
}
