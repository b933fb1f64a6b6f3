// Dialogs that create, pause, purge and delete job queues.

import { address, link } from './address.js'
import { dialog } from './dialog.js'
import { element } from './elements.js'
import { SECONDS, checkbox, confirmName, field, input, limit, limitOf, select } from './fields.js'
import { call } from './server.js'
import { stored } from './text.js'

/** The most jobs that the workers of a new queue have together. */
const DEFAULT_WINDOW = 10_000

/** @param {string} view where the new queue is shown */
export function createQueue(view = 'subscriptions') {
  dialog({
    title: 'Create a job queue',
    content: [
      element('p', { class: 'note' }, 'Creates a stream and a subscription of this name, and a dead-letter stream.'),
      field('Name', input('name', { required: true })),
      field(
        'If the stream already has records',
        select('offset', [
          ['', 'Create nothing'],
          ['earliest', 'Run them as jobs'],
          ['latest', 'Skip them'],
        ]),
      ),
      limit('Idempotency window', 'window', SECONDS, 0, '2 minutes'),
      checkbox('ordered', 'Run the jobs of each key in order', false),
    ],
    verb: 'Create',
    async submit(values) {
      const { name, warning } = await call('POST', 'queues', {
        name: values('name').trim(),
        order_by_key: values('ordered') === 'true',
        idempotency_window_secs: limitOf(values, 'window') || undefined,
        offset: values('offset') || undefined,
      })
      location.assign(link([view, name]))
      return ['The queue ', stored(name), ' is ready.', warning === undefined ? null : [' Warning: ', stored(warning)]]
    },
  })
}

/** @param {string} name */
export function deleteQueue(name) {
  dialog({
    title: ['Delete the queue ', stored(name)],
    content: [
      element('p', {}, 'Permanently deletes the subscription, its stream and its dead letters.'),
      confirmName(name),
      checkbox('force', 'Even if it has unfinished jobs, dead letters or workers', false),
    ],
    verb: 'Delete',
    isDestructive: true,
    async submit(values) {
      await call('DELETE', `queues/${encodeURIComponent(name)}?force=${values('force') === 'true'}`)
      location.assign(link(address().path.slice(0, 1)))
      return ['Deleted the queue ', stored(name), '.']
    },
  })
}

/** @param {import('./answers.js').SubscriptionDetail} queue */
export function pauseQueue({ id }) {
  dialog({
    title: ['Pause ', stored(id)],
    content: element('p', {}, 'Workers finish the jobs that they have started, and start no others. Appends continue.'),
    verb: 'Pause',
    async submit() {
      await call('PATCH', `subscriptions/${encodeURIComponent(id)}`, { max_unacked_records: 0 })
      return ['Paused the queue ', stored(id), '.']
    },
  })
}

/** @param {import('./answers.js').SubscriptionDetail} queue */
export function resumeQueue({ id: name, max_unacked_before_pause: before }) {
  const value = String(before ?? DEFAULT_WINDOW)
  dialog({
    title: ['Resume ', stored(name)],
    content: field(
      'Most jobs at a time, for all workers',
      input('window', { type: 'number', min: '1', required: true, value }),
    ),
    verb: 'Resume',
    async submit(values) {
      await call('PATCH', `subscriptions/${encodeURIComponent(name)}`, {
        max_unacked_records: Number(values('window')),
      })
      return ['Resumed the queue ', stored(name), '.']
    },
  })
}

/** @param {string} name */
export function purgeQueue(name) {
  dialog({
    title: ['Purge ', stored(name)],
    content: [
      element('p', {}, 'Discards all waiting, scheduled and running jobs. Dead jobs and retried ones stay.'),
      element('p', {}, 'Running handlers are not awaited, so later jobs of their keys can start beside them.'),
      confirmName(name),
    ],
    verb: 'Purge',
    isDestructive: true,
    async submit() {
      await call('POST', `subscriptions/${encodeURIComponent(name)}/seek`, { to: 'latest', force: true })
      return ['Purged the queue ', stored(name), '.']
    },
  })
}
