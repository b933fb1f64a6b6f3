// Requests to the server that served the page.

/** Timeout of a request for data. */
const WITHIN_MS = 10_000
/** Timeout of an action. The server waits up to 150 s for a connector program. */
const ACTION_WITHIN_MS = 160_000
/** A load balancer can send a request to a node of release 1.0, which has other defaults without the last header. */
const HEADERS = { accept: 'application/json', 'content-type': 'application/json', 'x-hstream-edition': '2028' }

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
 * Sends a request. The JSON content type is one that other sites cannot send without the server's consent.
 * @param {string} method
 * @param {string} path
 * @param {object | string | undefined} body a string is JSON text
 * @param {AbortSignal} signal
 * @throws {Refused} if the server responds with an error
 */
export async function send(method, path, body, signal) {
  const text = typeof body === 'object' ? JSON.stringify(body) : body
  const response = await fetch(path, { method, headers: HEADERS, body: text, signal })
  if (response.ok) return response
  const problem = await response.json().catch(() => ({}))
  throw new Refused(response.status, problem.message ?? `the server responded with status ${response.status}`)
}

/**
 * Reads from an endpoint of the console.
 * @param {string} path relative to `/console/`, unless it begins with a slash
 * @param {AbortSignal} signal
 * @param {object} [body] makes the request a POST
 * @returns {Promise<any>} the response; undefined if there is nothing new
 * @throws {Refused} if the server responds with an error
 */
export async function ask(path, signal, body) {
  const both = AbortSignal.any([signal, AbortSignal.timeout(WITHIN_MS)])
  const url = path.startsWith('/') ? path : '/console/' + path
  const response = await send(body === undefined ? 'GET' : 'POST', url, body, both)
  return response.status === 204 ? undefined : response.json()
}

/**
 * Calls the REST API, once.
 * @param {string} method
 * @param {string} path relative to `/v1/`
 * @param {object | string} [body]
 * @returns {Promise<any>}
 */
export async function call(method, path, body) {
  try {
    return await (await send(method, '/v1/' + path, body, AbortSignal.timeout(ACTION_WITHIN_MS))).json()
  } catch (error) {
    if (error instanceof Refused) throw error
    throw new Error('The server did not respond. A change may have been applied; check before you repeat it.')
  }
}

/** @param {unknown} error */
export function reason(error) {
  return error instanceof Error ? error.message : String(error)
}
