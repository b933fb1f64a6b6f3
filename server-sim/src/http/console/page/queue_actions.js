// Dialogs that create and delete job queues.

import { link } from './address.js'
import { dialog } from './dialog.js'
import { element } from './elements.js'
import { SECONDS, checkbox, confirmName, field, input, limit, limitOf, select } from './fields.js'
import { call } from './server.js'
import { stored } from './text.js'

export function createQueue() {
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
      location.assign(link(['subscriptions', name]))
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
      location.assign(link(['subscriptions']))
      return ['Deleted the queue ', stored(name), '.']
    },
  })
}
