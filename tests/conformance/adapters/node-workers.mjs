// The Node adapter's consumers that run scripted handlers in the background.

import { AsyncLocalStorage } from 'node:async_hooks'
import { EventEmitter, once } from 'node:events'
import { setImmediate as nextTurn } from 'node:timers/promises'

/** @typedef {import('../../../bindings-node/dist/index.js').Consumer} Consumer */
/** @typedef {import('../../../bindings-node/dist/index.js').HandlerContext} HandlerContext */

/** @type {object[]} */
export const events = []
/** @type {Map<string, { consumer: Consumer, calls: Map<string, HandlerContext> }>} */
const workers = new Map()
/** @type {Map<string, number>} The number of calls for each payload. */
const counts = new Map()
/** @type {Set<string>} */
const released = new Set()
const releases = new EventEmitter().setMaxListeners(0)
const storage = new AsyncLocalStorage()

/** @type {Record<string, (call: string, context: HandlerContext) => unknown>} */
const actions = {
  wait: async (call) => {
    while (!released.has(call) && !released.has('*')) await once(releases, 'release')
  },
  signal: (_, { signal }) => signal.aborted || once(signal, 'abort'),
  block: () => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 100),
  fail: () => {
    throw new Error('bad record', { cause: new Error('root cause') })
  },
  fail_linked: () => nextTurn().then(actions.fail),
}

/**
 * @param {Consumer} consumer
 * @param {object} options
 * @param {{ worker: string, batches: boolean, on_failure: string | null, script: Record<string, string[]> }} command
 */
export function work(consumer, options, { worker, batches, on_failure, script }) {
  const calls = new Map()
  workers.set(worker, { consumer, calls })
  const handler = async (given, context) => {
    const payloads = (batches ? given.records : [given]).map(({ payload }) => payload).join()
    counts.set(payloads, (counts.get(payloads) ?? 0) + 1)
    const call = `${payloads}#${counts.get(payloads)}`
    calls.set(call, context)
    events.push({
      event: `begin ${call}`,
      worker,
      delivery_count: given.deliveryCount,
      cancelled: context.signal.aborted,
      inherited: storage.getStore() !== undefined,
    })
    storage.enterWith(call)
    try {
      for (const action of script[call] ?? script['*'] ?? []) await actions[action](call, context)
    } finally {
      events.push({ event: `end ${call}`, cancelled: context.signal.aborted })
    }
  }
  const onFailure = on_failure && (() => (events.push({ event: `asked ${worker}` }), on_failure))
  const finish = (failed) => () => events.push({ event: `finished ${worker}`, failed })
  consumer.on('failure', () => undefined)
  consumer[batches ? 'run' : 'runRecords'](handler, { ...options, onFailure }).then(finish(false), finish(true))
}

/** @param {string} call The name of a call, or `*` for all. */
export function release(call) {
  released.add(call)
  releases.emit('release')
}

/** @param {{ worker: string, timeout_ms: number }} command */
export function stop({ worker, timeout_ms }) {
  const { consumer, calls } = workers.get(worker)
  void consumer.stop({ timeoutMs: timeout_ms }).then(({ clean, unfinishedHandlers = 0 }) => {
    const signalled = [...calls].filter(([, { signal }]) => signal.aborted).map(([call]) => call)
    events.push({ event: `stopped ${worker}`, clean, unfinished_handlers: unfinishedHandlers, signalled })
  })
}
