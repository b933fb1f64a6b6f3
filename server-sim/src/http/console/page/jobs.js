// The jobs of a queue in one state, with their actions.

import { address, link } from './address.js'
import { act, dialog } from './dialog.js'
import { button, element, fill, tag } from './elements.js'
import { Refused, ask, call, send } from './server.js'
import { table } from './table.js'
import { bytes, count, duration, moment, stored } from './text.js'

/** @import { DeadLetterGroup, JobInfo, JobPage, SubscriptionDetail } from './answers.js' */
/** @import { Column } from './table.js' */

const PAGE_JOBS = 25
/** Timeout of a request for a page. */
const WITHIN_MS = 10_000

/** @type {Record<string, string>} the stages that the state of a list does not imply */
const STAGES = {
  held_back: 'waits for its key',
  rejected: 'becomes a dead letter',
  sent: 'not started',
  cancelled: 'cancelled',
}

/** @type {Record<string, string>} */
const OUTCOMES = {
  cancelled: 'Cancelled the job. No worker has received it.',
  delivered: 'The job gets no further attempt. A worker has received it, so it may have run or still run.',
  finished: 'The job was already finished or cancelled.',
}

/** @type {Record<string, string>} the queries of the lists that have one stage of a state */
const SELECTIONS = {
  scheduled: 'state=scheduled&stage=scheduled',
  retrying: 'state=scheduled&stage=delayed',
}

/** @type {Record<string, Column<JobInfo>[]>} */
const DETAILS = {
  waiting: [{ title: 'Due', needs: 'wide', cell: (job) => time(job.due_time ?? job.append_time) }],
  scheduled: [{ title: 'Due', cell: (job) => time(job.due_time) }],
  retrying: [
    { title: 'Due', needs: 'wide', cell: (job) => time(job.due_time) },
    { title: 'Last error', cell: ({ reason }) => clipped(reason ?? '') },
  ],
  running: [{ title: 'Worker', cell: ({ worker }) => (worker === null ? 'not attached' : stored(worker)) }],
  dead: [
    { title: 'Failed', needs: 'wide', cell: (job) => time(job.append_time) },
    { title: 'Reason', needs: 'wide', cell: ({ reason }) => clipped(reason ?? '') },
  ],
}

/** @param {string} text */
function clipped(text) {
  return element('span', { class: 'clipped' }, stored(text))
}

/** @param {string | null} text */
function time(text) {
  const at = Date.parse(text ?? '')
  const distance = duration(Math.abs(at - Date.now()))
  return [at > Date.now() ? `in ${distance}` : `${distance} ago`, element('small', {}, moment(at))]
}

/** @param {string} state */
export function jobList(state) {
  const container = element('div', { class: 'jobs' }, element('p', { class: 'note' }, 'Loading …'))
  const asked = new URLSearchParams([...address().query].filter(([name]) => ['cursor', 'reason'].includes(name)))
  const query = `limit=${PAGE_JOBS}&${SELECTIONS[state] ?? `state=${state}`}&${asked}`
  asked.set('state', state)
  return {
    container,
    /**
     * @param {SubscriptionDetail} queue
     * @param {AbortSignal} signal
     */
    async look(queue, signal) {
      const path = `queues/${encodeURIComponent(queue.id)}`
      const both = AbortSignal.any([signal, AbortSignal.timeout(WITHIN_MS)])
      try {
        const [page, groups] = await Promise.all([
          send('GET', `/v1/${path}/jobs?${query}`, undefined, both).then((answer) => answer.json()),
          // A token that may not read the dead letters gets no reasons.
          state === 'dead' ? ask(`${path}/reasons`, signal).catch(() => []) : [],
        ])
        fill(
          container,
          byReason(queue, groups, asked.get('reason')),
          rows(queue, state, page),
          pages(queue, asked, page),
        )
      } catch (error) {
        if (!(error instanceof Refused)) throw error
        fill(container, element('p', { class: 'failure' }, stored(error.message)))
      }
    },
  }
}

/**
 * @param {SubscriptionDetail} queue
 * @param {DeadLetterGroup[]} groups
 * @param {string | null} chosen
 */
function byReason({ id, status }, groups, chosen) {
  if (groups.length === 0) return null
  const all = link(['queues', id], { state: 'dead' })
  const counted = groups.reduce((sum, { jobs }) => sum + jobs, 0)
  const total = Math.max(counted, status?.dead_letters ?? 0)
  const group = (/** @type {DeadLetterGroup} */ { reason, jobs }) =>
    element(
      'a',
      { href: `${all}&${new URLSearchParams({ reason })}`, 'aria-current': reason === chosen && 'true' },
      reason === '' ? element('em', {}, 'No reason given') : clipped(reason),
      element('meter', { value: String(jobs), max: String(total), 'aria-hidden': 'true' }),
      element('span', { class: 'number' }, count(jobs)),
    )
  return [
    element('h2', {}, 'By reason'),
    element('nav', { class: 'job-reasons', 'aria-label': 'Reasons' }, groups.map(group)),
    counted < total
      ? element('p', { class: 'note' }, `These groups omit ${count(total - counted)} of the dead jobs.`)
      : null,
    element(
      'h2',
      {},
      chosen === null ? 'All dead jobs' : ['With this reason · ', element('a', { href: all }, 'show all')],
    ),
  ]
}

/** @param {JobInfo} job */
function summary({ id, original_id: original, stage, payload_preview: preview, payload_bytes: size }) {
  const isRetried = original !== null && stage !== 'dead'
  // The copy of a retried job has no page of its own.
  const record = preview === null ? id : element('a', { href: link(['records', isRetried ? original : id]) }, id)
  return [
    preview === null
      ? `${bytes(size)} that your token may not read`
      : element('code', {}, clipped(preview || '(empty)')),
    element(
      'small',
      {},
      record,
      isRetried ? tag('off', 'retried') : null,
      stage in STAGES ? tag('off', STAGES[stage]) : null,
    ),
  ]
}

/**
 * @param {SubscriptionDetail} queue
 * @param {string} state
 * @param {JobPage} page
 */
function rows(queue, state, { jobs, next_cursor: next }) {
  if (jobs.length === 0) {
    return element('p', { class: 'note' }, `No ${state} jobs${next === null ? '' : ' in this part of the queue'}.`)
  }
  /** @type {Column<JobInfo>[]} */
  const columns = [
    { title: 'Job', cell: summary },
    { title: 'Key', needs: 'wider', cell: ({ key }) => clipped(key ?? '') },
    { title: 'Attempts', isNumber: true, needs: 'wide', cell: ({ attempts }) => count(attempts) },
    ...DETAILS[state],
  ]
  if (state === 'dead' ? queue.can_redrive : queue.can_change) {
    columns.push({ title: 'Action', isNumber: true, cell: (job) => action(queue.id, job) })
  }
  return table('Jobs', columns, jobs, (job) => job.id)
}

/**
 * @param {string} queue
 * @param {JobInfo} job
 */
function action(queue, { id, stage, payload_preview: preview }) {
  const path = `queues/${encodeURIComponent(queue)}/jobs/${id}`
  if (stage === 'cancelled') return null
  const retry = (/** @type {string} */ title, /** @type {string} */ result) =>
    button(title, () => act(() => call('POST', `${path}/retry`).then(() => result)))
  const cancel = button('Cancel', () =>
    dialog({
      title: 'Cancel this job',
      content: [
        element('pre', {}, stored(preview || id)),
        element(
          'p',
          {},
          stage === 'dead'
            ? 'The job leaves this list, and no redrive returns it.'
            : 'The job gets no further attempt. An attempt that is running continues.',
        ),
      ],
      verb: 'Discard the job',
      isDestructive: true,
      async submit() {
        const { outcome, warning } = await call('POST', `${path}/cancel?include_dead=${stage === 'dead'}`)
        return warning === undefined ? OUTCOMES[outcome] : 'The job has just become dead. Cancel it in that list.'
      },
    }),
  )
  if (stage === 'dead') return [retry('Retry', 'Returned the job to its queue.'), ' ', cancel]
  return stage === 'delayed' ? [retry('Run now', 'The job is due now.'), ' ', cancel] : cancel
}

/**
 * @param {SubscriptionDetail} queue
 * @param {URLSearchParams} asked
 * @param {JobPage} page
 */
function pages({ id }, asked, { next_cursor: next }) {
  const isFirst = !asked.get('cursor')
  if (isFirst && next === null) return null
  const to = (/** @type {string | null} */ cursor, /** @type {string} */ text) => {
    if (cursor === null) return element('span', { class: 'off' }, text)
    const query = new URLSearchParams({ ...Object.fromEntries(asked), cursor })
    return element('a', { href: `${link(['queues', id])}?${query}` }, text)
  }
  return element(
    'nav',
    { class: 'pager', 'aria-label': 'Pages' },
    to(isFirst ? null : '', '← First'),
    to(next, 'Next →'),
  )
}
