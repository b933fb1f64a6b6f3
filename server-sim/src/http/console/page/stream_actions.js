// Dialogs that create, change, trim and delete streams, and append a record.

import { link } from './address.js'
import { dialog } from './dialog.js'
import { element } from './elements.js'
import {
  BYTES,
  SECONDS,
  checkbox,
  confirmName,
  field,
  input,
  limit,
  limitOf,
  position,
  positionOf,
  select,
  timeInput,
} from './fields.js'
import { ask, call, reason } from './server.js'
import { about, bytes, counted, stored } from './text.js'

/** @import { StreamDetail, TrimPreview } from './answers.js' */
/** @import { Values } from './dialog.js' */

/** @param {string} name */
const pathOf = (name) => `streams/${encodeURIComponent(name)}`

export function createStream() {
  dialog({
    title: 'Create a stream',
    content: [
      field('Name', input('name', { required: true })),
      field('Shards', input('shards', { type: 'number', min: '1', value: '1', required: true })),
      field('Replicas', input('replicas', { type: 'number', min: '1', placeholder: 'the server’s default' })),
      limit('Retention', 'retention', SECONDS, 0),
      limit('Maximum size', 'size', BYTES, 0),
      limit('Idempotency window', 'window', SECONDS, 0, '2 minutes'),
    ],
    verb: 'Create',
    async submit(values) {
      const name = values('name').trim()
      await call('POST', 'streams', {
        stream_name: name,
        // In a form, a name that is taken is a mistake.
        if_not_exists: false,
        shard_count: Number(values('shards')),
        replication_factor: values('replicas') === '' ? undefined : Number(values('replicas')),
        backlog_duration: limitOf(values, 'retention'),
        retention_bytes: limitOf(values, 'size'),
        idempotency_window_secs: limitOf(values, 'window') || undefined,
      })
      location.assign(link(['streams', name]))
      return ['Created the stream ', stored(name), '.']
    },
  })
}

/** @param {StreamDetail} stream */
export function changeRetention(stream) {
  const current = { backlog_duration: stream.backlog_secs, retention_bytes: stream.retention_bytes }
  const changes = (/** @type {Values} */ values) =>
    Object.entries(current)
      .map(([name, before]) => ({ name, before, after: limitOf(values, name) }))
      .filter(({ before, after }) => before !== after)
  dialog({
    title: ['Change the retention of ', stored(stream.name)],
    content: [
      limit('Maximum age', 'backlog_duration', SECONDS, stream.backlog_secs),
      limit('Maximum size', 'retention_bytes', BYTES, stream.retention_bytes),
      limit('Idempotency window', 'window', SECONDS, stream.idempotency_window_secs, 'unchanged'),
    ],
    verb: 'Change',
    async preview(values) {
      const isLower = changes(values).some(({ before, after }) => (after || Infinity) < (before || Infinity))
      return isLower ? checkbox('accepted', 'Permanently delete the records beyond the lower limit', true) : null
    },
    async submit(values) {
      const body = changes(values).map(({ name, after }) => [name, after])
      const seconds = limitOf(values, 'window')
      if (seconds > 0 && seconds !== stream.idempotency_window_secs) body.push(['idempotency_window_secs', seconds])
      if (body.length === 0) return 'The retention is unchanged.'
      const { notice } = await call('PATCH', pathOf(stream.name), Object.fromEntries(body))
      return ['Changed the retention.', notice ? [' Note: ', stored(notice)] : null]
    },
  })
}

/** @param {StreamDetail} stream */
export function trimStream({ name, holds }) {
  dialog({
    title: ['Trim ', stored(name)],
    content: position('Delete', [
      ['time', 'The records before a time'],
      ['latest', 'All records'],
    ]),
    verb: 'Trim',
    isDestructive: true,
    async preview(values, signal) {
      const before = encodeURIComponent(positionOf(values))
      /** @type {TrimPreview} */
      const effect = await ask(`${pathOf(name)}/trim-preview?before=${before}`, signal)
      const deleted = element('strong', {}, about(effect, counted(effect.deleted, 'record')))
      const kept = about(effect, counted(effect.kept, 'record'))
      return [
        element('p', {}, 'Permanently deletes ', deleted, ` (${bytes(effect.deleted_bytes)}) and keeps ${kept}.`),
        element('p', { class: 'note' }, 'Readers without a hold lose the records that they have not read.'),
        holds?.total === 0 ? null : checkbox('force', 'Delete held records too; their holders lose them', false),
      ]
    },
    async submit(values) {
      await call('POST', `${pathOf(name)}/trim`, { before: positionOf(values), force: values('force') === 'true' })
      return ['Trimmed the stream ', stored(name), '.']
    },
  })
}

/** @param {StreamDetail} stream */
export function deleteStream(stream) {
  const { name, subscriptions } = stream
  const held = about(stream, counted(stream.records, 'record'))
  const { named, hidden } = stream.dead_letter_users
  const users = hidden === 0 ? named : [...named, `${hidden} that your token cannot list`]
  const unnamed = stream.queries.filter((query) => query === null).length
  const readers = [
    ...stream.queries.filter((query) => query !== null),
    ...(unnamed === 0 ? [] : [`${unnamed} without a name that your token can list`]),
  ]
  const obstacles = [
    ...(subscriptions.length === 0 ? [] : [`has ${counted(subscriptions.length, 'subscription')}`]),
    ...(readers.length === 0 ? [] : ['is the source of a query']),
    ...(users.length === 0 ? [] : ['is a dead-letter stream']),
  ]
  dialog({
    title: ['Delete ', stored(name)],
    content: [
      element('p', {}, `Permanently deletes the stream with ${held}. Queries and connectors that use it stop.`),
      readers.length === 0 ? null : element('p', {}, 'These queries read it: ', stored(readers.join(', ')), '.'),
      users.length === 0
        ? null
        : element(
            'p',
            {},
            'These subscriptions and queries write their dead letters to it: ',
            stored(users.join(', ')),
            '.',
          ),
      confirmName(name),
      obstacles.length === 0 ? null : checkbox('force', `Delete it although it ${obstacles.join(' and ')}`, true),
    ],
    verb: 'Delete',
    isDestructive: true,
    async submit(values) {
      await call('DELETE', `${pathOf(name)}?force=${values('force') === 'true'}`)
      location.assign(link(['streams']))
      return ['Deleted the stream ', stored(name), '.']
    },
  })
}

/** @param {StreamDetail} stream */
export function appendRecord({ name }) {
  dialog({
    title: ['Append a record to ', stored(name)],
    content: [
      field('Key', input('key', { placeholder: 'none' })),
      field(
        'Format',
        select('format', [
          ['json', 'JSON'],
          ['text', 'Text'],
        ]),
      ),
      field('Payload', element('textarea', { name: 'payload', rows: '6', spellcheck: 'false' })),
      field('Idempotency key', input('idempotency_key', { placeholder: 'none' })),
      field('Deliver at (empty for now)', timeInput('deliver_at', NaN)),
    ],
    verb: 'Append',
    async submit(values) {
      const data = values('format') === 'json' ? checkedJson(values('payload')) : JSON.stringify(values('payload'))
      const fields = JSON.stringify({
        key: values('key'),
        idempotency_key: values('idempotency_key') || undefined,
        deliver_at: values('deliver_at') === '' ? undefined : new Date(values('deliver_at')),
      })
      const { ids, duplicates } = await call('POST', `${pathOf(name)}/records`, `{"data": ${data}, ${fields.slice(1)}`)
      const record = element('a', { href: link(['records', ids[0]]) }, 'the record')
      return duplicates ? ['Skipped a duplicate: ', record, ' is already stored.'] : ['Appended ', record, '.']
    },
  })
}

/**
 * Returns the text itself, so that its numbers keep their digits.
 * @param {string} text
 */
function checkedJson(text) {
  try {
    JSON.parse(text)
    return text
  } catch (error) {
    throw new Error(`The payload is not JSON: ${reason(error)}`)
  }
}
