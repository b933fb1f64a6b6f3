// Stream views: the list, and one stream with its newest records and its shards.

import { address, link } from './address.js'
import { TRAFFIC, charts } from './charts.js'
import { columns } from './columns.js'
import { button, element, facts, fill, heading, slot } from './elements.js'
import { holders } from './holds.js'
import { lineageSection } from './lineage.js'
import { records } from './records.js'
import { identifier } from './statement.js'
import { createQueue } from './queue_actions.js'
import { appendRecord, changeRetention, createStream, deleteStream, trimStream } from './stream_actions.js'
import { filter, noneYet, pager, table } from './table.js'
import { about, bytes, count, counted, moment, percent, period, rate, stored } from './text.js'

/** @import { Stream, StreamDetail, StreamList, StreamShard } from './answers.js' */

/** Maximum subscriptions that a stream's page names. A link leads to all of them. */
const MAX_NAMED_SUBSCRIPTIONS = 5

/** @returns {import('./main.js').View} */
export function streams() {
  return { title: 'Streams', path: () => `streams?${address().query}`, show }
}

/**
 * @param {Element} container
 * @param {StreamList} page
 */
function show(container, page) {
  const given = address().query.get('filter') ?? ''
  const empty = given === '' ? noneYet(page, 'streams') : ['No stream name contains ', stored(given), '.']
  fill(
    container,
    heading(
      null,
      'Streams',
      page.can_create ? [button('Create queue', createQueue), button('Create stream', createStream, 'primary')] : null,
    ),
    filter('Filter streams by name'),
    page.total === 0
      ? element('p', { class: 'note' }, empty)
      : table(
          'Streams',
          [
            {
              title: 'Name',
              sort: 'name',
              cell: (/** @type {Stream} */ { name }) => element('a', { href: link(['streams', name]) }, stored(name)),
            },
            { title: 'Written/s', sort: 'records_in', isNumber: true, cell: (row) => rate(row.records_in) },
            {
              title: 'Bytes/s',
              sort: 'bytes_in',
              isNumber: true,
              needs: 'wide',
              cell: (row) => bytes(row.bytes_in),
            },
            { title: 'Read/s', sort: 'records_out', isNumber: true, cell: (row) => rate(row.records_out) },
            {
              title: 'Bytes/s',
              sort: 'bytes_out',
              isNumber: true,
              needs: 'wide',
              cell: (row) => bytes(row.bytes_out),
            },
            { title: 'Size', sort: 'bytes', isNumber: true, cell: (row) => about(row, bytes(row.bytes)) },
            { title: 'Shards', sort: 'shards', isNumber: true, needs: 'wide', cell: (row) => count(row.shards) },
            { title: 'Subscriptions', isNumber: true, needs: 'wider', cell: (row) => count(row.subscriptions) },
            { title: 'Created', sort: 'created_ms', needs: 'wider', cell: (row) => moment(row.created_ms) },
          ],
          page.rows,
          (row) => row.name,
        ),
    pager(page, 'stream'),
  )
}

/**
 * @param {string} name
 * @returns {import('./main.js').View}
 */
export function stream(name) {
  const path = `streams/${encodeURIComponent(name)}`
  const [newest, history, flow] = [records(path), charts(`${path}/charts`, TRAFFIC), lineageSection()]
  let canRead = false
  return {
    title: `Stream ${name}`,
    path: () => `${path}?page=${address().query.get('page') ?? 1}`,
    also: (signal) =>
      Promise.all([history.look(signal), canRead && newest.look(signal), flow.look('stream', name, signal)]),
    show(container, answer) {
      canRead = answer.can_read
      detail(container, answer, history.container, newest.container, flow.container)
    },
  }
}

/**
 * Renders the actions that the token allows.
 * @param {StreamDetail} stream
 */
function actions(stream) {
  const statement = `SELECT * FROM ${identifier(stream.name)} EMIT CHANGES;`
  return [
    stream.can_read
      ? [
          element('a', { class: 'button', href: link(['streams', stream.name, 'find']) }, 'Find records'),
          element('a', { class: 'button', href: link(['sql'], { statement }) }, 'Query'),
        ]
      : null,
    stream.can_write ? button('Append', () => appendRecord(stream)) : null,
    stream.can_manage
      ? [
          button('Retention', () => changeRetention(stream)),
          button('Trim', () => trimStream(stream), 'risky'),
          button('Delete', () => deleteStream(stream), 'risky'),
        ]
      : null,
  ]
}

/** @param {StreamDetail} stream */
function retention({ backlog_secs: seconds, retention_bytes: size }) {
  const limits = [seconds === 0 ? '' : period(seconds), size === 0 ? '' : `at most ${bytes(size)}`]
  return limits.filter(Boolean).join(', ') || 'until trimmed'
}

/** @param {StreamDetail} stream */
function subscriptions({ name, subscriptions: all }) {
  if (all.length === 0) return 'none'
  const named = all.slice(0, MAX_NAMED_SUBSCRIPTIONS)
  const more = element(
    'a',
    { href: link(['subscriptions'], { stream: name }) },
    `${count(all.length - named.length)} more`,
  )
  return [
    named.map((id, index) => [index > 0 ? ', ' : '', element('a', { href: link(['subscriptions', id]) }, stored(id))]),
    all.length > named.length ? [' and ', more] : null,
  ]
}

/**
 * @param {Element} container
 * @param {StreamDetail} stream
 * @param {HTMLElement} history
 * @param {HTMLElement} newest
 * @param {HTMLElement} flow
 */
function detail(container, stream, history, newest, flow) {
  const { traffic, shards } = stream
  const parts = (/** @type {string} */ first, /** @type {string} */ second) => [
    `${first}, `,
    element('span', { class: 'part' }, second),
  ]
  fill(
    container,
    heading(element('a', { href: link(['streams']) }, 'Streams'), stored(stream.name), actions(stream)),
    stream.is_of_table
      ? element(
          'p',
          { class: 'lead' },
          'This stream holds the changes of the table ',
          element('a', { href: link(['tables', stream.name]) }, stored(stream.name)),
          '.',
        )
      : null,
    facts([
      ['Written', parts(`${rate(traffic.records_in)} records/s`, `${bytes(traffic.bytes_in)}/s`)],
      ['Read', parts(`${rate(traffic.records_out)} records/s`, `${bytes(traffic.bytes_out)}/s`)],
      ['Failed appends', traffic.failures === 0 ? 'none' : `${rate(traffic.failures)}/s`],
      ['Size', parts(about(stream, counted(stream.records, 'record')), bytes(stream.bytes))],
      ['Retention', retention(stream)],
      ['Idempotency window', period(stream.idempotency_window_secs)],
      ['Replicas', count(stream.replication_factor)],
      ['Created', moment(stream.created_ms)],
      ['Subscriptions', subscriptions(stream)],
    ]),
    holders(stream.holds),
    slot(history),
    element('h2', {}, 'Newest records'),
    stream.can_read ? slot(newest) : element('p', { class: 'note' }, 'Your token may not read this stream.'),
    columns(stream.columns),
    slot(flow),
    element('h2', {}, 'Shards'),
    table(
      'Shards',
      [
        {
          title: 'Shard',
          cell: (/** @type {StreamShard} */ shard) => element('code', {}, shard.id),
        },
        { title: 'Records', isNumber: true, cell: (shard) => about(shard, count(shard.records)) },
        { title: 'Size', isNumber: true, needs: 'wide', cell: (shard) => about(shard, bytes(shard.bytes)) },
        { title: 'Oldest', needs: 'wide', cell: (shard) => (shard.oldest_ms === null ? '–' : moment(shard.oldest_ms)) },
        { title: 'Key range', needs: 'wide', cell: ({ from, to }) => `${percent(from * 100)} to ${percent(to * 100)}` },
        { title: 'Node', isNumber: true, cell: (shard) => shard.node ?? '–' },
      ],
      shards.rows,
      (shard) => shard.id,
    ),
    shards.pages > 1 ? pager(shards, 'shard') : null,
  )
}
