// Dialogs that seek, redrive, share and delete subscriptions.

import { link } from './address.js'
import { dialog } from './dialog.js'
import { element } from './elements.js'
import { checkbox, confirmName, position, positionOf } from './fields.js'
import { ask, call } from './server.js'
import { about, count, counted, stored } from './text.js'

/** @import { SeekPreview, SubscriptionDetail } from './answers.js' */

/** @param {number} consumers */
function disconnect(consumers) {
  return consumers === 0 ? null : checkbox('force', `Disconnect ${counted(consumers, 'attached consumer')}`, true)
}

/** @param {SubscriptionDetail} subscription */
export function seekSubscription({ id }) {
  const path = `subscriptions/${encodeURIComponent(id)}`
  dialog({
    title: ['Seek ', stored(id)],
    content: position('Continue at', [
      ['time', 'A time'],
      ['earliest', 'The oldest record'],
      ['latest', 'The end of the stream'],
      ['record', 'A record (moves only its shard)'],
    ]),
    verb: 'Seek',
    isDestructive: true,
    async preview(values, signal) {
      /** @type {SeekPreview} */
      const effect = await ask(`${path}/seek-preview?to=${encodeURIComponent(positionOf(values))}`, signal)
      const line = (/** @type {string} */ verb, /** @type {number} */ records, /** @type {string} */ rest) =>
        records === 0
          ? null
          : element('p', {}, verb, element('strong', {}, about(effect, counted(records, 'record'))), rest)
      const lag = `The lag goes from ${count(effect.lag_before)} to ${count(effect.lag_after)}.`
      return [
        line('Delivers ', effect.returned, ' again.') ?? element('p', {}, 'No acknowledged records return.'),
        line('Skips ', effect.skipped, ' without acknowledgement.'),
        element('p', { class: 'note' }, effect.lag_before === effect.lag_after ? 'The lag does not change.' : lag),
        disconnect(effect.consumers),
      ]
    },
    async submit(values) {
      await call('POST', `${path}/seek`, { to: positionOf(values), force: values('force') === 'true' })
      return ['Moved the subscription ', stored(id), '.']
    },
  })
}

/** @param {SubscriptionDetail} subscription */
export function redriveSubscription({ id, status, dead_letter_stream: stream }) {
  const letters = status === null ? 'the dead letters' : about(status, counted(status.dead_letters, 'dead letter'))
  dialog({
    title: ['Redrive ', stored(id)],
    content: [
      element(
        'p',
        {},
        'Returns ',
        element('strong', {}, letters),
        ' from ',
        stored(stream ?? ''),
        ' to this subscription.',
      ),
      element('p', { class: 'note' }, 'Fix the cause first. Records that fail again become new dead letters.'),
    ],
    verb: 'Redrive',
    async submit() {
      const { records } = await call('POST', `subscriptions/${encodeURIComponent(id)}/redrive`)
      return [`Returned ${counted(records, 'record')} to `, stored(id), '.']
    },
  })
}

/** @param {SubscriptionDetail} subscription */
export function shareSubscription({ id }) {
  dialog({
    title: ['Share ', stored(id)],
    content: [
      element('p', {}, 'Lets all consumers share every shard, in strict order per key. The acknowledgements are kept.'),
      element(
        'p',
        { class: 'note' },
        'Stop all consumers first. A failing record then holds back its key, and records without a key run one at a time.',
      ),
    ],
    verb: 'Share',
    async submit() {
      await call('PATCH', `subscriptions/${encodeURIComponent(id)}`, { shared: true, order: 'key' })
      return ['Shared the subscription ', stored(id), '.']
    },
  })
}

/** @param {SubscriptionDetail} subscription */
export function deleteSubscription({ id, consumers }) {
  dialog({
    title: ['Delete ', stored(id)],
    content: [
      element('p', {}, 'Permanently deletes the subscription and its position. The stream keeps its records.'),
      confirmName(id),
      disconnect(consumers),
    ],
    verb: 'Delete',
    isDestructive: true,
    async submit(values) {
      await call('DELETE', `subscriptions/${encodeURIComponent(id)}?force=${values('force') === 'true'}`)
      location.assign(link(['subscriptions']))
      return ['Deleted the subscription ', stored(id), '.']
    },
  })
}
