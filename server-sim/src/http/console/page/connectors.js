// Connector views: status, progress and errors.

import { address, link } from './address.js'
import { act, dialog, notify } from './dialog.js'
import { button, element, facts, fill, heading, slot, tag } from './elements.js'
import { lostRecords } from './holds.js'
import { field, select } from './fields.js'
import { lineageSection } from './lineage.js'
import { ask, call } from './server.js'
import { mark, status } from './status.js'
import { filter, noneYet, pager, table } from './table.js'
import { bytes, count, counted, moment, stored } from './text.js'

/** @import { Connector, ConnectorDetail, ConnectorTable, LogTail, Page } from './answers.js' */

/** @type {{ [state: string]: string }} */
const TABLE_MARKS = { in_sync: 'good', stale: 'bad', failed: 'bad' }

/** @returns {import('./main.js').View} */
export function connectors() {
  return { title: 'Connectors', path: () => `connectors?${address().query}`, show }
}

/**
 * Renders the progress line after the status, without repeating the status if the line starts with it.
 * @param {Connector} connector
 */
function line(connector) {
  const hasStatus = connector.line.startsWith(connector.status.toLowerCase())
  return element(
    'p',
    { class: 'lead' },
    hasStatus ? tag(mark(connector), '') : status(connector),
    stored(connector.line),
  )
}

/** @param {Connector} connector */
function tries({ failures, next_ms: next }) {
  if (failures === 0) return 'none'
  return [counted(failures, 'failed run'), next === null ? '; no further retries' : ['; next retry at ', moment(next)]]
}

/**
 * @param {Element} container
 * @param {Page<Connector>} page
 */
function show(container, page) {
  const given = address().query.get('filter') ?? ''
  const empty =
    given === ''
      ? noneYet(page, 'connectors', [
          ' To create one, see ',
          element('code', {}, 'hstream connector create --help'),
          '.',
        ])
      : ['No connector name or target contains ', stored(given), '.']
  fill(
    container,
    element('h1', { tabindex: '-1' }, 'Connectors'),
    filter('Filter connectors by name or target'),
    page.total === 0
      ? element('p', { class: 'note' }, empty)
      : table(
          'Connectors',
          [
            {
              title: 'Name',
              sort: 'name',
              cell: (/** @type {Connector} */ { name }) =>
                element('a', { href: link(['connectors', name]) }, stored(name)),
            },
            { title: 'Status', sort: 'status', cell: status },
            { title: 'Activity', needs: 'wide', cell: (row) => stored(row.line) },
            { title: 'Failed runs', sort: 'failures', isNumber: true, cell: (row) => count(row.failures) },
            { title: 'Records', sort: 'records', isNumber: true, needs: 'wider', cell: (row) => count(row.records) },
            { title: 'Kind', needs: 'wider', cell: (row) => row.kind.toLowerCase() },
            { title: 'Node', isNumber: true, needs: 'wider', cell: (row) => row.node ?? '–' },
          ],
          page.rows,
          (row) => row.name,
        ),
    pager(page, 'connector'),
  )
}

/**
 * @param {string} name
 * @returns {import('./main.js').View}
 */
export function connector(name) {
  const path = `connectors/${encodeURIComponent(name)}`
  const log = element('pre', { tabindex: '0', 'aria-label': 'Recent log output' })
  const flow = lineageSection()
  let [last, isSink] = [0, false]
  return {
    title: `Connector ${name}`,
    path: () => path,
    async also(signal) {
      await flow.look(isSink ? 'sink' : 'source', name, signal)
      /** @type {LogTail | undefined} */
      const end = await ask(`${path}/log?last=${last}`, signal)
      if (end === undefined) return
      const isAtEnd = log.scrollTop + log.clientHeight >= log.scrollHeight - 20
      last = end.last
      fill(log, end.text === '' ? 'The log is empty.' : stored(end.text.trimEnd()))
      // Keep the scroll position if the user has scrolled up.
      if (isAtEnd) log.scrollTop = log.scrollHeight
    },
    show(container, answer) {
      isSink = answer.kind === 'SINK'
      detail(container, answer, log, flow.container)
    },
  }
}

/**
 * Renders the actions. A token that may see a connector may also change it.
 * @param {ConnectorDetail} connector
 */
function actions({ name, kind, status }) {
  const path = `connectors/${encodeURIComponent(name)}`
  const isPaused = status === 'STOPPED'
  const toggle = async () => {
    await call('POST', `${path}/${isPaused ? 'resume' : 'pause'}`)
    return [isPaused ? 'Resumed' : 'Paused', ' the connector ', stored(name), '.']
  }
  const runNow = async () => ((await call('POST', `${path}/run`)).started ? 'Started a run.' : 'A run is in progress.')
  return [
    button(isPaused ? 'Resume connector' : 'Pause connector', () => act(toggle)),
    isPaused ? null : button('Run now', () => act(runNow)),
    kind === 'SOURCE' ? button('Reset a stream', () => act(() => resetStream(path)), 'risky') : null,
  ]
}

/** @param {string} path of a source */
async function resetStream(path) {
  const view = location.hash
  const waiting = notify('off', 'Asking the source for its streams …')
  /** @type {{ name: string, sync_mode: string | null }[]} */
  const streams = await call('GET', `${path}/streams`)
  waiting.remove()
  if (view !== location.hash) return null
  const selected = streams.filter((stream) => stream.sync_mode !== null)
  dialog({
    title: 'Reset a stream',
    content: [
      element('p', {}, 'The source forgets its position in this stream, and appends all of its records again.'),
      field(
        'Stream',
        select(
          'stream',
          selected.map(({ name }) => [name, name]),
        ),
      ),
    ],
    verb: 'Reset',
    isDestructive: true,
    async submit(values) {
      await call('POST', `${path}/reset`, { stream: values('stream') })
      return ['Reset the stream ', stored(values('stream')), '.']
    },
  })
  return null
}

/** @param {ConnectorTable[]} rows */
function tables(rows) {
  return table(
    'Tables',
    [
      { title: 'Table', cell: (/** @type {ConnectorTable} */ { name }) => stored(name) },
      { title: 'State', cell: ({ state }) => tag(TABLE_MARKS[state] ?? 'warn', state.replace('_', ' ')) },
      { title: 'Reason', cell: ({ reason }) => (reason === '' ? '–' : stored(reason)) },
      {
        title: 'Stream',
        needs: 'wide',
        cell: ({ stream }) => (stream === '' ? '–' : element('a', { href: link(['streams', stream]) }, stored(stream))),
      },
    ],
    rows,
    (row) => `${row.stream} ${row.name}`,
  )
}

/** @param {ConnectorDetail} connector */
function delivered({ records, bytes: size, records_behind: behind, oldest_ms: oldest }) {
  const lag = oldest === null ? null : [`; ${count(behind)} pending, the oldest from `, moment(oldest)]
  return [`${counted(records, 'record')}, ${bytes(size)}`, lag]
}

/**
 * @param {Element} container
 * @param {ConnectorDetail} seen
 * @param {HTMLElement} log
 * @param {HTMLElement} flow
 */
function detail(container, seen, log, flow) {
  fill(
    container,
    heading(element('a', { href: link(['connectors']) }, 'Connectors'), stored(seen.name), actions(seen)),
    line(seen),
    lostRecords(seen.lost),
    facts([
      ['Problems', seen.trouble === null ? 'none' : stored(seen.trouble)],
      ['Last error', seen.error === null ? 'none' : stored(seen.error)],
      ['Failures', tries(seen)],
      ['Restarts', count(seen.restarts)],
      ['Delivered', delivered(seen)],
      ['Kind', [seen.kind.toLowerCase(), ' ', stored(seen.target)]],
      ['Program', stored(seen.program)],
      ['Node', seen.node ?? 'none'],
      ['Created', moment(seen.created_ms)],
    ]),
    seen.tables.length === 0 ? null : [element('h2', {}, 'Tables'), tables(seen.tables)],
    seen.notes.length === 0 ? null : element('h2', {}, 'Notes'),
    seen.notes.length === 0
      ? null
      : element(
          'ul',
          { class: 'notes' },
          seen.notes.map((note) => element('li', {}, stored(note))),
        ),
    slot(flow),
    element('h2', {}, 'Recent log output'),
    slot(log),
    element('h2', {}, 'Configuration'),
    element('pre', { tabindex: '0' }, stored(JSON.stringify(seen.config, null, 2))),
  )
}
