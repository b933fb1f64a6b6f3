// Subscription views: lag, status and consumers.

import { address, link } from './address.js'
import { charts } from './charts.js'
import { button, element, facts, fill, heading, slot, tag } from './elements.js'
import { lostRecords } from './holds.js'
import { deleteQueue } from './queue_actions.js'
import { deleteSubscription, redriveSubscription, seekSubscription, shareSubscription } from './subscription_actions.js'
import { filter, noneYet, pager, table } from './table.js'
import { about, age, compact, count, counted, duration, moment, rate, stored } from './text.js'

/** @import { Page, Subscription, SubscriptionBlocker, SubscriptionDetail, SubscriptionStatus } from './answers.js' */
/** @import { Content } from './content.js' */

/** @type {import('./charts.js').Chart[]} */
export const CHARTS = [
  { title: 'Lag', format: count, formatAxis: compact, lines: ({ series }) => [['Records', series.records_behind]] },
  {
    title: 'Records per second',
    format: rate,
    formatAxis: compact,
    lines: ({ series }) => [
      ['Delivered', series.records_out],
      ['Acknowledged', series.acks],
    ],
  },
]

/** @type {Record<string, string>} */
const REASONS = {
  former_consumers: 'waits for former consumers',
  dead_letters_unwritable: 'dead letters wait',
}

/** @returns {import('./main.js').View} */
export function subscriptions() {
  return { title: 'Subscriptions', path: () => `subscriptions?${address().query}`, show }
}

/** @param {Subscription} row */
function consumers({ node, consumers, records_behind: behind }) {
  if (node === null) return '?'
  return consumers === 0 && behind !== null && behind > 0 ? tag('warn', '0') : count(consumers)
}

/** @param {string | null} name */
function streamLink(name) {
  return name === null ? 'deleted' : element('a', { href: link(['streams', name]) }, stored(name))
}

/**
 * @param {Element} container
 * @param {Page<Subscription>} page
 */
function show(container, page) {
  const given = address().query.get('filter') ?? ''
  const empty =
    given === '' ? noneYet(page, 'subscriptions') : ['No subscription or stream name contains ', stored(given), '.']
  const known = (/** @type {Subscription} */ row, /** @type {string} */ text) =>
    row.node === null ? '?' : about(row, text)
  const stream = address().query.get('stream')
  fill(
    container,
    element('h1', { tabindex: '-1' }, 'Subscriptions', stream === null ? null : [' of ', streamLink(stream)]),
    filter('Filter subscriptions by name or stream'),
    page.total === 0
      ? element('p', { class: 'note' }, empty)
      : table(
          'Subscriptions',
          [
            {
              title: 'Name',
              sort: 'id',
              cell: (/** @type {Subscription} */ { id }) =>
                element('a', { href: link(['subscriptions', id]) }, stored(id)),
            },
            { title: 'Stream', sort: 'stream', needs: 'wide', cell: ({ stream }) => streamLink(stream) },
            {
              title: 'Lag',
              sort: 'records_behind',
              isNumber: true,
              cell: (row) => known(row, count(row.records_behind ?? 0)),
            },
            {
              title: 'Oldest pending',
              sort: 'oldest_ms',
              isNumber: true,
              cell: (row) => known(row, age(row.oldest_ms)),
            },
            {
              title: 'Delivered/s',
              sort: 'records_out',
              isNumber: true,
              needs: 'wide',
              cell: (row) => rate(row.records_out),
            },
            { title: 'Acks/s', isNumber: true, needs: 'wider', cell: (row) => rate(row.acks) },
            { title: 'Consumers', sort: 'consumers', isNumber: true, cell: consumers },
            { title: 'Node', isNumber: true, needs: 'wider', cell: (row) => row.node ?? '?' },
          ],
          page.rows,
          (row) => row.id,
        ),
    page.rows.some((row) => row.node === null)
      ? element('p', { class: 'note' }, '“?”: the node that owns the subscription is not reporting statistics.')
      : null,
    pager(page, 'subscription'),
  )
}

/**
 * @param {string} id
 * @returns {import('./main.js').View}
 */
export function subscription(id) {
  const path = `subscriptions/${encodeURIComponent(id)}`
  const history = charts(`${path}/charts`, CHARTS)
  return {
    title: `Subscription ${id}`,
    path: () => `${path}?page=${address().query.get('page') ?? 1}`,
    show: (container, seen) => detail(container, seen, history.container),
    also: history.look,
  }
}

/** @param {SubscriptionStatus} status */
export function reasons(status) {
  if (status.reasons.length === 0) return null
  const problems = status.reasons.filter((reason) => reason !== 'scheduled')
  const tags = problems.map((reason) => [tag('warn', REASONS[reason] ?? reason.replaceAll('_', ' ')), ' '])
  return element('p', { class: 'lead' }, tags, stored(status.summary))
}

/**
 * @param {SubscriptionStatus} status
 * @param {boolean} hasDeadLetters
 * @returns {[string, Content][]}
 */
function states(status, hasDeadLetters) {
  /** @type {[string, number][]} */
  const numbers = [
    ['In flight', status.in_flight],
    ['Waiting', status.waiting],
    ['Delayed', status.delayed],
    ['Held back', status.held_back],
  ]
  if (hasDeadLetters) numbers.push(['Dead letters', status.dead_letters])
  if (status.scheduled > 0) numbers.push(['Scheduled', status.scheduled])
  /** @type {[string, Content][]} */
  const shown = numbers.map(([name, records]) => [name, about(status, count(records))])
  if (status.next_scheduled_ms !== null) shown.push(['Next scheduled', moment(status.next_scheduled_ms)])
  return shown
}

/**
 * @param {SubscriptionBlocker} record
 * @param {string} title
 */
function blocking({ id, key, state, attempts, consumer, due_ms: due, last_error: error }, title) {
  /** @type {[string, import('./content.js').Content][]} */
  const known = [['Record', element('code', {}, id)]]
  if (key !== null) known.push(['Key', key === '' ? 'none' : stored(key)])
  known.push(['State', state], ['Attempts', count(attempts)])
  if (consumer !== null) known.push(['Consumer', stored(consumer)])
  if (error !== null) known.push(['Last error', stored(error)])
  if (due !== null) known.push([state === 'delayed' ? 'Due' : 'Times out', moment(due)])
  return element('section', {}, element('h2', {}, title), facts(known))
}

/**
 * @param {Element} container
 * @param {SubscriptionDetail} seen
 * @param {Element} history
 */
function detail(container, seen, history) {
  const { attached, shards, status } = seen
  const behind = about(seen, counted(seen.records_behind ?? 0, 'record'))
  const limit = seen.max_deliveries === 0 ? 'no limit' : counted(seen.max_deliveries, 'time')
  const sharing = seen.shared ? 'shared' : 'one consumer per shard'
  const moves = seen.max_deliveries === 0 ? '; rejected records go to ' : ', then dead-lettered to '
  fill(
    container,
    heading(
      element('a', { href: link(['subscriptions']) }, 'Subscriptions'),
      stored(seen.id),
      seen.can_change
        ? [
            seen.can_redrive ? button('Redrive', () => redriveSubscription(seen)) : null,
            button('Seek', () => seekSubscription(seen)),
            button('Delete', () => (seen.job_queue ? deleteQueue(seen.id) : deleteSubscription(seen)), 'risky'),
          ]
        : null,
    ),
    seen.missing === null
      ? null
      : element('p', { class: 'note' }, 'Statistics are unavailable: ', stored(seen.missing), '.'),
    status === null ? null : reasons(status),
    status !== null || seen.dead_letter_problem === null
      ? null
      : element('p', { class: 'lead' }, tag('warn', 'dead letters wait'), ' ', stored(seen.dead_letter_problem), '.'),
    lostRecords(seen.lost),
    facts([
      ['Stream', streamLink(seen.stream)],
      ['Lag', seen.missing === null ? behind : '?'],
      ['Oldest pending', seen.missing === null ? about(seen, age(seen.oldest_ms)) : '?'],
      ...(status === null ? [] : states(status, seen.dead_letter_stream !== null)),
      ['Delivered', `${rate(seen.records_out)} records/s`],
      ['Acknowledged', `${rate(seen.acks)} records/s`],
      ['Node', seen.node ?? '?'],
      ['Ack timeout', duration(seen.ack_timeout_secs * 1000)],
      ['Max unacknowledged', counted(seen.max_unacked, 'record')],
      [
        'Max deliveries',
        [limit, seen.dead_letter_stream === null ? null : [moves, streamLink(seen.dead_letter_stream)]],
      ],
      ['Delivery', `${seen.job_queue ? 'job queue' : sharing}${seen.has_key_order ? ', in order per key' : ''}`],
      ['Holds records', seen.hold_records ? 'until they are acknowledged' : 'no'],
      ['Created', moment(seen.created_ms)],
      ['Jobs', element('a', { href: link(['queues', seen.id]) }, 'List by state')],
    ]),
    status?.crashing ? blocking(status.crashing, 'Record that loses workers') : null,
    status?.blocking
      ? blocking(status.blocking, status.blocking.held_back > 0 ? 'Blocking record' : 'Oldest open record')
      : null,
    slot(history),
    element('h2', {}, 'Consumers'),
    seen.shared || !seen.can_change
      ? null
      : element(
          'p',
          {},
          'Each shard has one consumer. ',
          button('Share', () => shareSubscription(seen)),
        ),
    attached.length === 0
      ? element('p', { class: 'note' }, seen.missing === null ? 'No consumers are attached.' : 'Unknown.')
      : table(
          'Consumers',
          [
            {
              title: 'Name',
              cell: (/** @type {SubscriptionDetail['attached'][0]} */ consumer) => stored(consumer.name),
            },
            { title: 'Address', cell: (consumer) => stored(consumer.uri) },
            { title: 'Client', needs: 'wide', cell: (consumer) => stored(consumer.user_agent) },
          ],
          attached,
          (consumer) => consumer.name,
        ),
    shards.total === 0 ? null : element('h2', {}, 'Shards'),
    shards.total === 0
      ? null
      : table(
          'Shards',
          [
            {
              title: 'Shard',
              cell: (/** @type {SubscriptionDetail['shards']['rows'][0]} */ shard) => element('code', {}, shard.id),
            },
            { title: 'Lag', isNumber: true, cell: (shard) => about(shard, count(shard.records_behind)) },
            { title: 'Oldest pending', isNumber: true, cell: (shard) => about(shard, age(shard.oldest_ms)) },
            {
              title: 'Delivered, unacknowledged',
              isNumber: true,
              needs: 'wide',
              cell: (shard) => count(shard.unacked),
            },
          ],
          shards.rows,
          (shard) => shard.id,
        ),
    shards.pages > 1 ? pager(shards, 'shard') : null,
  )
}
