/** Process warnings about input that has no effect. */

/** Limits the memory for the messages that were emitted. Further ones are dropped. */
const MAX_MESSAGES = 1000

const emitted = new Set<string>()

/** Emits a warning of the type `HStreamWarning`, once for each message. */
export function warn(message: string): void {
  if (emitted.has(message) || emitted.size >= MAX_MESSAGES) return
  emitted.add(message)
  process.emitWarning(message, { type: 'HStreamWarning' })
}

/** The names in `CallOptions`. */
export const CALL_OPTIONS = ['signal', 'timeoutMs'] as const

/** Lists the options of a call, after the one that resembles an unknown name. */
export function optionAdvice(name: string, known: readonly string[]): string {
  const given = name.replaceAll('_', '').toLowerCase()
  const similar = known.find(
    (option) => option.toLowerCase().startsWith(given) || given.startsWith(option.toLowerCase()),
  )
  return `${similar === undefined ? '' : `the closest is ${similar}; `}its options are ${known.join(', ')}`
}

/** Warns about each option that the function `call` does not have. */
export function warnOfUnknown(call: string, options: unknown, known: readonly string[] = CALL_OPTIONS): void {
  if (options === undefined || options === null) return
  if (typeof options !== 'object' || Array.isArray(options)) {
    return warn(`${call} ignores options that are not an object; its options are ${known.join(', ')}`)
  }
  for (const [name, value] of Object.entries(options)) {
    if (value === undefined || known.includes(name)) continue
    warn(`${call} ignores the unknown option "${name}"; ${optionAdvice(name, known)}`)
  }
}
