// The store's section of the overview: size, free space and NATS peers.

import { element, facts, fill, tag } from './elements.js'
import { ask } from './server.js'
import { table } from './table.js'
import { bytes, count, stored } from './text.js'

/** @import { Peer, Store } from './answers.js' */

export function store() {
  const container = element('div', { class: 'store' }, element('p', { class: 'note' }, 'Loading …'))
  return {
    container,
    /** @param {AbortSignal} signal */
    look: async (signal) => show(container, await ask('store', signal)),
  }
}

/** @param {Peer} peer */
function state({ is_online: isOnline, lagging }) {
  if (!isOnline) return tag('bad', 'offline')
  return lagging === 0 ? tag('good', 'current') : tag('warn', 'catching up')
}

/**
 * @param {Element} container
 * @param {Store} seen
 */
function show(container, seen) {
  const unlimited = seen.is_nats ? 'no limit in the NATS account' : 'unknown'
  fill(
    container,
    facts([
      ['Kind', seen.is_nats ? 'NATS JetStream' : 'embedded'],
      [seen.is_nats ? 'Used by the account, with replicas' : 'Used', bytes(seen.bytes)],
      ['Free for records', seen.free_bytes === null ? unlimited : bytes(seen.free_bytes)],
    ]),
    seen.missing === null ? null : element('p', { class: 'failure' }, 'The peers are unknown: ', stored(seen.missing)),
    seen.peers.length === 0
      ? null
      : table(
          'NATS peers',
          [
            { title: 'NATS peer', cell: (/** @type {Peer} */ { name }) => stored(name) },
            { title: 'State', cell: state },
            { title: 'Replicas', isNumber: true, needs: 'wide', cell: (peer) => count(peer.replicas) },
            { title: 'Leader of', isNumber: true, needs: 'wide', cell: (peer) => count(peer.leads) },
            { title: 'Size', isNumber: true, cell: (peer) => bytes(peer.bytes) },
          ],
          seen.peers,
          (peer) => peer.name,
        ),
  )
}
