// Queue views: the numbers of jobs in all queues, and the jobs of one.

import { address, link } from './address.js'
import { charts } from './charts.js'
import { button, element, facts, fill, heading, slot, tag } from './elements.js'
import { jobList } from './jobs.js'
import { createQueue, deleteQueue, pauseQueue, purgeQueue, resumeQueue } from './queue_actions.js'
import { redriveSubscription } from './subscription_actions.js'
import { CHARTS, reasons } from './subscriptions.js'
import { filter, noneYet, pager, table } from './table.js'
import { about, age, count, rate, stored } from './text.js'

/** @import { Queue, QueueList, SubscriptionDetail, SubscriptionStatus } from './answers.js' */

/** @typedef {{ state: string, title: string, jobs: (status: SubscriptionStatus) => number }} JobState */

/** @type {JobState[]} */
const STATES = [
  { state: 'waiting', title: 'Waiting', jobs: (status) => status.waiting + status.held_back + status.rejected },
  { state: 'scheduled', title: 'Scheduled', jobs: (status) => status.scheduled },
  { state: 'retrying', title: 'Retrying', jobs: (status) => status.delayed },
  { state: 'running', title: 'Running', jobs: (status) => status.in_flight },
  { state: 'dead', title: 'Dead', jobs: (status) => status.dead_letters },
]

/**
 * @param {SubscriptionStatus | null} status
 * @param {JobState} state
 */
function number(status, { jobs }) {
  return status === null ? '?' : (status.is_estimate && jobs(status) > 0 ? '~' : '') + count(jobs(status))
}

/** @returns {import('./main.js').View} */
export function queues() {
  return { title: 'Queues', path: () => `queues?${address().query}`, show }
}

/** @param {Queue} queue */
function condition({ is_paused: isPaused, status }) {
  if (isPaused) return tag('off', 'paused')
  if (status === null) return '?'
  if (status.crashing !== null) return tag('bad', 'loses workers')
  if (status.failing > 0) return tag('warn', 'jobs keep failing')
  return status.consumers > 0 ? tag('good', 'active') : tag(status.waiting > 0 ? 'warn' : 'off', 'no workers')
}

/**
 * @param {JobState} of
 * @returns {import('./table.js').Column<Queue>}
 */
function column(of) {
  return {
    title: of.title,
    isNumber: true,
    needs: of.state === 'waiting' || of.state === 'dead' ? undefined : 'wide',
    cell({ name, status }) {
      const text = number(status, of)
      return text === '0' ? text : element('a', { href: link(['queues', name], { state: of.state }) }, text)
    },
  }
}

/**
 * @param {Element} container
 * @param {QueueList} page
 */
function show(container, page) {
  const given = address().query.get('filter') ?? ''
  const empty = given === '' ? noneYet(page, 'queues') : ['No queue name contains ', stored(given), '.']
  /** @type {import('./table.js').Column<Queue>[]} */
  const columns = [
    { title: 'Name', sort: 'name', cell: ({ name }) => element('a', { href: link(['queues', name]) }, stored(name)) },
    { title: 'State', cell: condition },
    ...STATES.map(column),
    { title: 'Workers', isNumber: true, needs: 'wide', cell: ({ status }) => status?.consumers ?? '?' },
    { title: 'Finished/s', isNumber: true, needs: 'wider', cell: ({ acks }) => rate(acks) },
  ]
  fill(
    container,
    heading(null, 'Queues', page.can_create ? button('Create queue', () => createQueue('queues'), 'primary') : null),
    filter('Filter queues by name'),
    page.total === 0 ? element('p', { class: 'note' }, empty) : table('Queues', columns, page.rows, (row) => row.name),
    pager(page, 'queue'),
  )
}

/**
 * @param {string} name
 * @returns {import('./main.js').View}
 */
export function queue(name) {
  const path = `subscriptions/${encodeURIComponent(name)}`
  const chosen = STATES.find(({ state }) => state === address().query.get('state')) ?? STATES[0]
  const [jobs, history] = [jobList(chosen.state), charts(`${path}/charts`, CHARTS)]
  /** @type {SubscriptionDetail} */
  let latest
  return {
    title: `Queue ${name}`,
    path: () => path,
    show: (container, seen) => detail(container, (latest = seen), chosen, jobs.container, history.container),
    also: (signal) => Promise.all([jobs.look(latest, signal), history.look(signal)]),
  }
}

/**
 * @param {Element} container
 * @param {SubscriptionDetail} seen
 * @param {JobState} chosen
 * @param {Element} jobs
 * @param {Element} history
 */
function detail(container, seen, chosen, jobs, history) {
  const { id, status } = seen
  const isPaused = seen.max_unacked <= 0
  const tile = (/** @type {JobState} */ of) =>
    element(
      'a',
      { class: 'tile', href: link(['queues', id], { state: of.state }), 'aria-current': of === chosen && 'true' },
      element('h2', {}, of.title),
      element('p', { class: 'figure' }, number(status, of)),
    )
  const retriesAll = seen.can_redrive && chosen.state === 'dead' && status?.dead_letters !== 0
  fill(
    container,
    heading(
      element('a', { href: link(['queues']) }, 'Queues'),
      stored(id),
      retriesAll ? button('Retry all', () => redriveSubscription(seen)) : null,
      seen.can_change
        ? [
            isPaused ? button('Resume', () => resumeQueue(seen), 'primary') : button('Pause', () => pauseQueue(seen)),
            button('Purge', () => purgeQueue(id), 'risky'),
            seen.job_queue ? button('Delete', () => deleteQueue(id), 'risky') : null,
          ]
        : null,
    ),
    isPaused
      ? element('p', { class: 'lead' }, tag('warn', 'paused'), 'Workers receive no further jobs.')
      : status && reasons(status),
    element('nav', { class: 'job-states', 'aria-label': 'States of jobs', 'data-key': 'states' }, STATES.map(tile)),
    slot(jobs),
    element('h2', {}, 'Activity'),
    facts([
      ['Workers', status?.consumers ?? '?'],
      ['Oldest due job', seen.missing === null ? about(seen, age(seen.oldest_ms)) : '?'],
      ['Attempts per job', seen.max_deliveries === 0 ? 'no limit' : count(seen.max_deliveries)],
      ['Subscription', element('a', { href: link(['subscriptions', id]) }, stored(id))],
    ]),
    slot(history),
  )
}
