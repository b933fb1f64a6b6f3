// Form fields.

import { element } from './elements.js'
import { stored } from './text.js'

/** @import { Content } from './content.js' */
/** @import { Values } from './dialog.js' */

/** @typedef {[label: string, factor: number][]} Units smallest first */

/** @type {Units} */
export const SECONDS = [
  ['seconds', 1],
  ['minutes', 60],
  ['hours', 3600],
  ['days', 86_400],
]
/** @type {Units} */
export const BYTES = [
  ['bytes', 1],
  ['MB', 1e6],
  ['GB', 1e9],
]

/**
 * @param {Content} label
 * @param {Content} control
 */
export function field(label, control) {
  return element('label', { class: 'field' }, element('span', {}, label), control)
}

/**
 * @param {string} name
 * @param {{ [attribute: string]: string | boolean | null }} [attributes]
 */
export function input(name, attributes = {}) {
  return element('input', { name, autocomplete: 'off', autocapitalize: 'off', spellcheck: 'false', ...attributes })
}

/**
 * @param {string} name
 * @param {[value: string, label: string][]} options
 * @param {string} [chosen]
 */
export function select(name, options, chosen) {
  const option = (/** @type {string[]} */ [value, label]) =>
    element('option', { value, selected: value === chosen }, label)
  return element('select', { name }, options.map(option))
}

/**
 * @param {string} name
 * @param {Content} label
 * @param {boolean} required
 */
export function checkbox(name, label, required) {
  const box = input(name, { type: 'checkbox', required, value: 'false' })
  box.addEventListener('input', () => (box.value = String(box.checked)))
  return element('label', { class: 'check' }, box, element('span', {}, label))
}

/**
 * A field that is valid only when the user has typed the name of what is about to be deleted.
 * @param {string} name
 */
export function confirmName(name) {
  const typed = input('confirmation', { required: true })
  typed.addEventListener('input', () => typed.setCustomValidity(typed.value === name ? '' : 'The name does not match.'))
  return field(['Type ', element('strong', {}, stored(name)), ' to confirm'], typed)
}

/**
 * A limit with a unit. An empty field stands for 0, which means no limit. {@link limitOf} reads it.
 * @param {string} label
 * @param {string} name
 * @param {Units} units
 * @param {number} value
 * @param {string} [placeholder] the meaning of an empty field
 */
export function limit(label, name, units, value, placeholder = 'no limit') {
  const [, factor] = units.filter(([, factor]) => value % factor === 0).at(-1) ?? units[0]
  const amount = value === 0 ? '' : String(value / factor)
  const options = units.map(([unit, factor]) => /** @type {[string, string]} */ ([String(factor), unit]))
  const unit = select(`${name}_unit`, options, String(factor))
  unit.setAttribute('aria-label', `Unit of ${label.toLowerCase()}`)
  const number = input(name, { type: 'number', min: '0', step: 'any', value: amount, placeholder })
  return element('div', { class: 'pair' }, field(label, number), unit)
}

/**
 * @param {Values} values
 * @param {string} name
 */
export function limitOf(values, name) {
  const exact = Number(values(name)) * Number(values(`${name}_unit`))
  return exact > 0 ? Math.max(1, Math.round(exact)) : 0
}

/**
 * A field for a time in the local time zone.
 * @param {string} name
 * @param {number} ms NaN leaves the field empty
 */
export function timeInput(name, ms) {
  const local = new Date(ms - new Date(ms).getTimezoneOffset() * 60_000)
  const value = Number.isNaN(local.getTime()) ? '' : local.toISOString().slice(0, 19)
  return input(name, { type: 'datetime-local', step: '1', value })
}

/**
 * Fields for a position in a stream. The choices `time` and `record` show a further field. {@link positionOf} reads them.
 * @param {string} label
 * @param {[value: string, label: string][]} choices
 */
export function position(label, choices) {
  const kind = select('kind', choices)
  const time = field('Time', timeInput('time', Date.now() - 3_600_000))
  const record = field('Record id', input('record', { placeholder: 'shard-batch-index' }))
  const reveal = () => {
    time.hidden = kind.value !== 'time'
    record.hidden = kind.value !== 'record'
  }
  kind.addEventListener('input', reveal)
  reveal()
  return [field(label, kind), time, record]
}

/**
 * Returns the position as the REST API takes it.
 * @param {Values} values
 */
export function positionOf(values) {
  const kind = values('kind')
  if (kind !== 'time' && kind !== 'record') return kind
  if (values(kind).trim() === '') throw new Error(kind === 'time' ? 'Enter a date and a time.' : 'Enter a record id.')
  return kind === 'time' ? new Date(values('time')).toISOString() : values('record').trim()
}
