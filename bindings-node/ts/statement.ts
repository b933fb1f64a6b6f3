/** What `execute`, `select` and `query` share: their arguments, warnings and codecs. */
import type { CallOptions } from './calls.js'
import { conversionsOf, decodeAll, type CodecOption, type Decoder } from './codec.js'
import { parametersText, type QueryParameters } from './parameters.js'
import type { Row } from './resources.js'
import { describe, isPlain, refuse, refuseNativeOption } from './values.js'
import { warn, warnOfUnknown } from './warnings.js'

/** A reason why the result of a query may be incomplete or out of date, such as dropped rows or a paused view. */
export interface QueryWarning {
  /** A short, stable category, such as `paused`. */
  reason: string
  /** The number of affected rows, or 0 if the warning is not about rows. */
  rows: number
  /** A sentence for the user. */
  message: string
}

/**
 * Options of `client.execute`, `client.query` and `client.select`. `timeoutMs` limits all of `execute`, and the start of
 * the others. Aborting `signal` ends a query at any time.
 */
export interface QueryOptions extends CallOptions {
  /** Called once for each reason. Default: `process.emitWarning`, with the type `QueryWarning`. */
  onWarning?: ((warning: QueryWarning) => void) | undefined
}

type Options = QueryOptions & CodecOption<unknown>

const OPTION_NAMES: readonly string[] = ['signal', 'timeoutMs', 'onWarning', 'codec'] satisfies (keyof Options)[]

/** Whether the last of two arguments is the options: it has an option's name, and no name of a placeholder. */
function isOptions(sql: string, argument: unknown): boolean {
  if (!isPlain(argument) || !Object.keys(argument).some((name) => OPTION_NAMES.includes(name))) return false
  return !placeholdersOf(sql).some((name) => Object.hasOwn(argument, name))
}

function placeholdersOf(sql: string): string[] {
  return Array.from(String(sql).matchAll(/[$:](\w+)/g), ([, name]) => name!)
}

/** Warns about the names in a last argument of parameters that were probably meant as options. */
function warnOfUnused(sql: string, params: unknown): void {
  if (!isPlain(params)) return
  const [used, names] = [placeholdersOf(sql), Object.keys(params)]
  if (!used.includes('native')) refuseNativeOption(params)
  const hasParameter = names.some((name) => used.includes(name))
  for (const name of names) {
    if (used.includes(name) || /^\d+$/.test(name) || (hasParameter && !OPTION_NAMES.includes(name))) continue
    warn(
      `a query ignores the unused parameter "${name}"; its options, which follow the parameters, are ${OPTION_NAMES.join(', ')}`,
    )
  }
}

function emitWarning({ message, reason }: QueryWarning): void {
  process.emitWarning(message, { type: 'QueryWarning', code: reason })
}

/** The validated arguments of a statement. @internal */
export interface Statement {
  parameters: string
  limits: CallOptions
  decode: Decoder | undefined
  onWarning: (warning: QueryWarning) => void
}

/** Validates the arguments of `call`. Without parameters, the options can take their place. @internal */
export function statementOf(
  call: string,
  sql: string,
  params: QueryParameters | null | undefined,
  options: Options | undefined,
): Statement {
  if (options === undefined) {
    if (isOptions(sql, params)) [params, options] = [undefined, params as Options]
    else warnOfUnused(sql, params)
  }
  options ??= {}
  if (typeof options !== 'object') throw refuse(`options are an object, not ${describe(options)}`)
  const onWarning = options.onWarning ?? emitWarning
  if (typeof onWarning !== 'function') throw refuse(`onWarning is a function, not ${describe(onWarning)}`)
  refuseNativeOption(options)
  warnOfUnknown(call, options, OPTION_NAMES)
  const decode = conversionsOf(options.codec)?.decode
  return { parameters: parametersText(params), limits: options, decode, onWarning }
}

/** Returns the value or an `Undecoded` for each row with type labels. @internal */
export async function decodeRows(decode: Decoder, rows: Row[]): Promise<unknown[]> {
  const stored = rows.map((row) => ({ type: 'hrecord' as const, json: () => row }))
  const values = new Array<unknown>(rows.length)
  await decodeAll(decode, stored, (index, value) => (values[index] = value))
  return values
}
