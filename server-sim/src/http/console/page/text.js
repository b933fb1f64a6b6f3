// Formats numbers, times and user data for display.

import { element } from './elements.js'

const whole = new Intl.NumberFormat('en')
const short = new Intl.NumberFormat('en', { maximumSignificantDigits: 3 })
const clock = new Intl.DateTimeFormat('en-GB', { timeStyle: 'medium' })
const day = new Intl.DateTimeFormat('en-GB', { dateStyle: 'medium', timeStyle: 'medium' })

/**
 * Invisible or reordering characters: controls, direction marks and zero-width spaces. Joiners are excluded,
 * because some scripts need them.
 */
const UNSEEN =
  /[\u0000-\u0008\u000b-\u001f\u007f-\u009f\u00ad\u061c\u115f\u1160\u180e\u200b\u200e\u200f\u2028-\u202e\u2060-\u206f\u3164\ufeff\uffa0\ufff0-\ufffb]/g

/**
 * Renders user data so that every character is visible and none affects the surrounding text.
 * @param {string} text
 */
export function stored(text) {
  const shown = element('bdi', { class: 'stored' })
  let end = 0
  for (const { 0: found, index } of text.matchAll(UNSEEN)) {
    const code = found.charCodeAt(0).toString(16).toUpperCase().padStart(4, '0')
    shown.append(text.slice(end, index), element('span', { class: 'unseen-character' }, `U+${code}`))
    end = index + found.length
  }
  shown.append(text.slice(end))
  return shown
}

/** @param {number} number */
export function count(number) {
  return whole.format(number)
}

/**
 * @param {number} number
 * @param {string} one
 * @param {string} [many]
 */
export function counted(number, one, many = one + 's') {
  return `${count(number)} ${number === 1 ? one : many}`
}

/** @param {number} perSecond */
export function rate(perSecond) {
  if (perSecond === 0) return '0'
  if (perSecond < 0.1) return '<0.1'
  if (perSecond < 100) return short.format(perSecond)
  return perSecond < 1e6 ? count(Math.round(perSecond)) : scaled(perSecond / 1e6, 1000, [' M', ' G'])
}

/** @param {number} number of bytes */
export function bytes(number) {
  return number > 0 && number < 1 ? '<1 B' : scaled(number, 1000, [' B', ' kB', ' MB', ' GB', ' TB'])
}

/**
 * @param {number} number
 * @param {number} step
 * @param {string[]} units
 */
function scaled(number, step, units) {
  let unit = 0
  while (number >= step * 0.9995 && unit < units.length - 1) {
    number /= step
    unit += 1
  }
  return short.format(number) + units[unit]
}

/** @param {number} ms */
export function duration(ms) {
  const seconds = Math.max(0, Math.round(ms / 1000))
  if (seconds < 120) return `${seconds} s`
  if (seconds < 7200) return `${Math.floor(seconds / 60)} min`
  return seconds < 172800 ? `${Math.floor(seconds / 3600)} h` : `${Math.floor(seconds / 86400)} days`
}

/**
 * Formats a setting without rounding it.
 * @param {number} seconds
 */
export function period(seconds) {
  if (seconds % 86_400 === 0) return counted(seconds / 86_400, 'day')
  if (seconds % 3600 === 0) return `${count(seconds / 3600)} h`
  return seconds % 60 === 0 ? `${count(seconds / 60)} min` : `${count(seconds)} s`
}

/** @param {number | null} oldest append time of the oldest pending record */
export function age(oldest) {
  return oldest === null ? '0 s' : duration(Date.now() - oldest)
}

/**
 * Renders a time in the local time zone, with the date unless it is today.
 * @param {number} ms
 */
export function moment(ms) {
  const at = new Date(ms)
  if (Number.isNaN(at.getTime())) return String(ms)
  const isToday = at.toDateString() === new Date().toDateString()
  return element('time', { datetime: at.toISOString(), title: at.toISOString() }, (isToday ? clock : day).format(at))
}

/**
 * Marks a number or an age as an estimate, if it is one.
 * @param {{ is_estimate: boolean }} of
 * @param {string} text
 */
export function about({ is_estimate: isEstimate }, text) {
  return isEstimate ? `about ${text}` : text
}

/** @param {number} number */
export function compact(number) {
  return scaled(number, 1000, ['', ' k', ' M', ' G', ' T'])
}

/** @param {number} number where 100 is the whole */
export function percent(number) {
  return `${short.format(Math.round(number * 10) / 10)} %`
}
