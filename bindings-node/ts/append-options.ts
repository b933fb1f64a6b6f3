/** Checks the option names of all forms of append. An ignored misspelling can reorder, repeat or hasten a record. */
import { ANNOTATIONS, BULK_ANNOTATIONS } from './annotations.js'
import { binding } from './native.js'
import { camel, describe, refuse } from './values.js'
import { CALL_OPTIONS, optionAdvice, warnOfUnknown } from './warnings.js'

const OF_RECORD = ['key', 'attributes', ...ANNOTATIONS, ...CALL_OPTIONS]
const OF_BULK = ['attributes', ...BULK_ANNOTATIONS, ...CALL_OPTIONS]
const OF_PRODUCER_RECORD = [...OF_RECORD, 'sequence']
const OF_PRODUCER_BULK = [...OF_BULK, 'sequences']
const OF_CORE = binding.appendOptions().map(camel)

/** Refuses an unknown option of `producer.append`. */
export function checkOptions(options: object | undefined): void {
  if (options === undefined) return
  if (typeof options !== 'object' || options === null) {
    throw refuse(`options are an object such as { key: 'k' }, not ${describe(options)}`)
  }
  for (const name in options) {
    if (name !== 'key' && !OF_PRODUCER_RECORD.includes(name) && Object.hasOwn(options, name)) {
      throw unknown(false, name, OF_PRODUCER_RECORD)
    }
  }
}

/** Warns about an unknown option of `producer.appendMany`, which existing programs may pass. */
export function checkBulkOptions(options: object | undefined): void {
  warnOfUnknown('appendMany', options, OF_PRODUCER_BULK)
}

/** Refuses an unknown option among those that `client.append` or `client.appendMany` passes to the core. */
export function checkDirectOptions(settings: object, isBulk: boolean): void {
  for (const [name, value] of Object.entries(settings)) {
    // The core also takes other cases.
    const spelled = camel(name).replace(/^./, (first) => first.toLowerCase())
    if (value === undefined || value === null || OF_CORE.includes(spelled)) continue
    throw unknown(isBulk, name, [...(isBulk ? OF_BULK : OF_RECORD), 'codec', ...OF_CORE])
  }
}

function unknown(isBulk: boolean, name: string, known: readonly string[]): Error {
  const call = isBulk ? 'a bulk append' : 'a single append'
  return refuse(`unknown option "${name}": ${call} does not take it; ${optionAdvice(name, known)}`)
}
