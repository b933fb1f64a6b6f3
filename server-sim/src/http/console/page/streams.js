// Stream views: the list, and one stream with its newest records and its shards.

import { address, link } from './address.js'
import { element, facts, fill } from './elements.js'
import { records } from './records.js'
import { filter, pager, table } from './table.js'
import { bytes, count, counted, duration, moment, rate, stored } from './text.js'

/** @import { Page, Stream, StreamDetail } from './answers.js' */

/** @returns {import('./main.js').View} */
export function streams() {
  return { title: 'Streams', path: () => `streams?${address().query}`, show }
}

/**
 * @param {Element} container
 * @param {Page<Stream>} page
 */
function show(container, page) {
  const given = address().query.get('filter') ?? ''
  const empty = given === '' ? 'No streams yet.' : ['No stream name contains ', stored(given), '.']
  const perSecond = (/** @type {number} */ value) => `${bytes(value)}`
  fill(
    container,
    element('h1', { tabindex: '-1' }, 'Streams'),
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
              cell: (row) => perSecond(row.bytes_in),
            },
            { title: 'Read/s', sort: 'records_out', isNumber: true, cell: (row) => rate(row.records_out) },
            {
              title: 'Bytes/s',
              sort: 'bytes_out',
              isNumber: true,
              needs: 'wide',
              cell: (row) => perSecond(row.bytes_out),
            },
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
  const newest = records(path)
  return {
    title: `Stream ${name}`,
    path: () => `${path}?page=${address().query.get('page') ?? 1}`,
    also: newest.look,
    show: (container, answer) => detail(container, answer, newest.container),
  }
}

/**
 * @param {Element} container
 * @param {StreamDetail} stream
 * @param {HTMLElement} newest
 */
function detail(container, stream, newest) {
  const { traffic, shards } = stream
  const percent = (/** @type {number} */ part) =>
    `${(part * 100).toFixed(part * 100 === Math.round(part * 100) ? 0 : 1)} %`
  fill(
    container,
    element('p', { class: 'way' }, element('a', { href: link(['streams']) }, 'Streams')),
    element('h1', { tabindex: '-1' }, stored(stream.name)),
    facts([
      ['Written', `${rate(traffic.records_in)} records/s, ${bytes(traffic.bytes_in)}/s`],
      ['Read', `${rate(traffic.records_out)} records/s, ${bytes(traffic.bytes_out)}/s`],
      ['Failed appends', traffic.failures === 0 ? 'none' : `${rate(traffic.failures)}/s`],
      ['Size', counted(stream.records, 'record')],
      ['Retention', stream.backlog_secs === 0 ? 'until trimmed' : duration(stream.backlog_secs * 1000)],
      ['Replicas', count(stream.replication_factor)],
      ['Created', moment(stream.created_ms)],
      [
        'Subscriptions',
        stream.subscriptions.length === 0
          ? 'none'
          : stream.subscriptions
              .slice(0, 20)
              .map((id, index) => [
                index > 0 ? ', ' : '',
                element('a', { href: link(['subscriptions', id]) }, stored(id)),
              ]),
      ],
    ]),
    element('h2', {}, 'Newest records'),
    newest,
    element('h2', {}, 'Shards'),
    table(
      'Shards',
      [
        { title: 'Shard', cell: (/** @type {StreamDetail['shards']['rows'][0]} */ shard) => shard.id },
        { title: 'Records', isNumber: true, cell: (shard) => count(shard.records) },
        { title: 'Oldest', needs: 'wide', cell: (shard) => (shard.oldest_ms === null ? '–' : moment(shard.oldest_ms)) },
        { title: 'Key range', needs: 'wide', cell: ({ from, to }) => `${percent(from)} to ${percent(to)}` },
        { title: 'Node', isNumber: true, cell: (shard) => shard.node ?? '–' },
      ],
      shards.rows,
      (shard) => shard.id,
    ),
    shards.pages > 1 ? pager(shards, 'shard') : null,
  )
}
