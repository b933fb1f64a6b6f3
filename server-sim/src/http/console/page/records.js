// Record views: the live tail of a stream, and a single record.

import { address, link } from './address.js'
import { element, facts, fill } from './elements.js'
import { indented } from './json.js'
import { ask } from './server.js'
import { bytes, moment, stored } from './text.js'

/** @import { Newest, Record, RecordDetail } from './answers.js' */
/** @import { Content } from './content.js' */

/**
 * The list of a stream's newest records.
 *
 * @param {string} path of the stream
 */
export function records(path) {
  const container = element('div', { class: 'records' }, element('p', { class: 'note' }, 'Loading …'))
  let state = ''
  return {
    container,
    /** @param {AbortSignal} signal */
    async look(signal) {
      const shard = address().query.get('shard')
      const asked = new URLSearchParams({ state, ...(shard === null ? {} : { shard }) })
      /** @type {Newest | undefined} */
      const newest = await ask(`${path}/records?${asked}`, signal)
      if (newest === undefined) return
      state = newest.state
      show(container, newest)
    },
  }
}

/**
 * @param {Element} container
 * @param {Newest} newest
 */
function show(container, newest) {
  if (newest.records.length === 0) {
    fill(container, element('p', { class: 'note' }, 'No records.'))
    return
  }
  fill(
    container,
    recordList('Newest records, most recent first', newest.records),
    newest.is_part ? element('p', { class: 'note' }, 'Only the first 64 non-empty shards are shown.') : null,
  )
}

/**
 * @param {string} label
 * @param {Record[]} listed
 */
export function recordList(label, listed) {
  const row = (/** @type {Record} */ record) =>
    element(
      'li',
      { 'data-key': record.id },
      element('a', { href: link(['records', record.id]) }, moment(record.time_ms)),
      record.key === '' ? null : element('span', { class: 'key', title: 'Key' }, stored(record.key)),
      element('code', { class: record.kind }, record.text === '' ? '(empty)' : stored(record.text)),
      record.is_cut ? element('span', { class: 'more' }, bytes(record.size)) : null,
    )
  return element('ol', { tabindex: '0', 'aria-label': label }, listed.map(row))
}

/**
 * @param {string} id
 * @returns {import('./main.js').View}
 */
export function record(id) {
  return { title: `Record ${id}`, path: () => `records/${encodeURIComponent(id)}`, isFixed: true, show: detail }
}

/**
 * @param {Element} container
 * @param {RecordDetail} record
 */
function detail(container, record) {
  const kinds = { json: 'JSON', text: 'text', binary: 'binary data, shown in hexadecimal', damaged: 'damaged data' }
  const attributes = Object.entries(record.attributes)
  /** @type {[string, Content][]} */
  const known = [
    ['Appended', moment(record.time_ms)],
    ['Key', record.key === '' ? 'none' : stored(record.key)],
    ['Payload', `${bytes(record.size)} of ${kinds[record.kind]}`],
  ]
  fill(
    container,
    record.stream === null
      ? null
      : element('p', { class: 'way' }, element('a', { href: link(['streams', record.stream]) }, stored(record.stream))),
    element('h1', { tabindex: '-1' }, 'Record ', element('span', { class: 'id' }, record.id)),
    facts(known),
    attributes.length === 0 ? null : element('h2', {}, 'Attributes'),
    attributes.length === 0
      ? null
      : element(
          'dl',
          { class: 'attributes' },
          attributes.map(([name, value]) => [element('dt', {}, stored(name)), element('dd', {}, stored(value))]),
        ),
    element('h2', {}, 'Payload'),
    element('pre', { tabindex: '0' }, stored(record.kind === 'json' ? indented(record.text) : record.text)),
    record.is_cut ? element('p', { class: 'note' }, 'The payload is truncated for display.') : null,
  )
}
