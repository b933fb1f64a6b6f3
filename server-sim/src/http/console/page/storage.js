// The use of the store by owner.

import { element, facts, fill } from './elements.js'
import { objectLink } from './findings.js'
import { table } from './table.js'
import { bytes } from './text.js'

/** @import { StorageOwner, StoragePart, StorageUsage } from './answers.js' */

/** @returns {import('./main.js').View} */
export function storage() {
  return { title: 'Storage', path: () => '/v1/storage', show }
}

/** @param {StoragePart} part */
function describe({ role, bytes: size, replicas, holders }) {
  const held = holders
    .filter((holder) => holder.bytes > 0)
    .map(({ kind, name, bytes: size }) => {
      const holder = name === null ? `a ${kind}` : [`${kind} `, objectLink(kind, name)]
      return element('small', {}, `${bytes(size)} held by `, holder)
    })
  const copies = replicas > 1 ? ` in ${replicas} replicas` : ''
  return element('div', {}, `${role.replaceAll('_', ' ')}: ${bytes(size)}${copies}`, held)
}

/**
 * @param {Element} container
 * @param {StorageUsage} usage
 */
function show(container, usage) {
  /** @type {StorageOwner} */
  const other = { kind: '', name: 'Other', bytes: usage.other_bytes, parts: [] }
  const share = (/** @type {StorageOwner} */ owner) =>
    element('meter', {
      value: String(owner.bytes / Math.max(usage.used_bytes, 1)),
      'aria-label': 'Share of the used space',
    })
  fill(
    container,
    element('h1', { tabindex: '-1' }, 'Storage'),
    facts([
      ['Used, with replicas', bytes(usage.used_bytes)],
      ['Free for records', usage.free_bytes === null ? 'no known limit' : bytes(usage.free_bytes)],
    ]),
    element('h2', {}, 'Owners'),
    usage.is_estimate ? element('p', { class: 'note' }, 'Some sizes are estimates or missing.') : null,
    table(
      'Storage by owner',
      [
        { title: 'Owner', cell: ({ kind, name }) => [objectLink(kind, name), element('small', {}, kind)] },
        { title: 'Size', isNumber: true, cell: (owner) => bytes(owner.bytes) },
        { title: 'Share', needs: 'wide', cell: share },
        {
          title: 'Parts and holders',
          cell: (owner) => (owner === other ? 'metadata, overhead and unlisted owners' : owner.parts.map(describe)),
        },
      ],
      [...usage.owners, other],
      (owner) => `${owner.kind} ${owner.name}`,
    ),
  )
}
