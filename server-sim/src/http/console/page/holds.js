// The holders of a stream, and the records that a reader has lost.

import { link } from './address.js'
import { element, tag } from './elements.js'
import { table } from './table.js'
import { bytes, count, counted, moment, stored } from './text.js'

/** @import { LostRecords, StreamHolder, StreamHolds } from './answers.js' */

/** @param {LostRecords} lost */
export function lostRecords({ records, is_lower_bound: isLowerBound }) {
  if (records === 0) return null
  const number = `${isLowerBound ? 'at least ' : ''}${counted(records, 'unread record')}`
  return element('p', { class: 'lead' }, tag('bad', 'lost records'), ` Retention or a trim has removed ${number}.`)
}

/** @param {StreamHolder} holder */
function holderLink({ kind, name }) {
  if (name === null) return 'hidden from your token'
  // The query of a table or a view can have another name, so the link searches for it.
  const href = ['subscription', 'connector', 'table'].includes(kind)
    ? link([`${kind}s`, name])
    : link(['queries'], { filter: name })
  return element('a', { href }, stored(name))
}

/** @param {StreamHolds | null} holds */
export function holders(holds) {
  if (holds === null || holds.total === 0) return null
  const { holders: listed, bytes_above_limit: excess, notice, total } = holds
  return element(
    'section',
    {},
    element('h2', {}, 'Holders'),
    excess === 0
      ? null
      : element('p', {}, tag('warn', 'over the limit'), ` Held records exceed the size limit by ${bytes(excess)}.`),
    notice === null ? null : element('p', {}, tag('warn', 'warning'), ' ', stored(notice)),
    listed.map(({ cause }) => (cause === null ? null : element('p', {}, stored(cause)))),
    table(
      'Holders',
      [
        { title: 'Name', cell: holderLink },
        { title: 'Kind', cell: (holder) => holder.kind },
        { title: 'Unprocessed', isNumber: true, cell: (holder) => count(holder.records) },
        { title: 'Size', isNumber: true, needs: 'wide', cell: (holder) => bytes(holder.bytes) },
        { title: 'Oldest', needs: 'wide', cell: ({ oldest_ms: oldest }) => (oldest === null ? '–' : moment(oldest)) },
      ],
      listed,
      (holder) => `${holder.kind} ${holder.name ?? listed.indexOf(holder)}`,
    ),
    total > listed.length ? element('p', { class: 'note' }, `These are the largest of ${count(total)} holders.`) : null,
  )
}
