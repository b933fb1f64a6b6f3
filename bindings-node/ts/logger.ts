/** The log of the client: the core's lines, and the exceptions of handlers. */
import { inspect } from 'node:util'

import { native } from './errors.js'
import { binding, type Question } from './native.js'
import { port, serve } from './port.js'
import { describe, refuse } from './values.js'
import { warnOfUnknown } from './warnings.js'

const LEVELS = ['debug', 'info', 'warn', 'error'] as const

/** The severity of a log line. */
export type LogLevel = (typeof LEVELS)[number]

/** A destination for log lines, such as `console` or a logger of pino or winston. Each call has one string. */
export type Logger = Record<LogLevel, (message: string) => unknown>

const toStderr = (level: LogLevel) => (message: string) => process.stderr.write(`hstreamdb ${level}: ${message}\n`)
const STDERR = Object.fromEntries(LEVELS.map((level) => [level, toStderr(level)])) as Logger

let logger = STDERR
let minLevel: LogLevel = 'warn'
let receiver: number | undefined

/**
 * Sends the log lines of all clients to `to`, from `level` up (default `warn`). Without a logger, they go to stderr.
 *
 * The lines about connections and sessions belong to the process. With worker threads, they go to the logger that was
 * set last.
 */
export function setLogger(to: Logger | null | undefined, options: { level?: LogLevel | undefined } = {}): void {
  warnOfUnknown('setLogger', options, ['level'])
  const { level = 'warn' } = options
  const next = to ?? STDERR
  const missing = LEVELS.find((name) => typeof next[name] !== 'function')
  if (missing) throw refuse(`a logger has the methods ${LEVELS.join(', ')}; this ${describe(to)} lacks ${missing}`)
  offer(level, next === STDERR && level === 'warn')
  logger = next
  minLevel = level
}

/** Starts the default logger, unless the application has set one. */
export function startLogging(): void {
  if (receiver === undefined) offer(minLevel, true)
}

function offer(level: LogLevel, isDefault: boolean): void {
  const to = receiver ?? serve(receive).to
  native(() => binding.receiveLogs(port, to, level, isDefault))
  receiver = to
}

function receive({ text, reply }: Question): void {
  for (const [level, message] of JSON.parse(text!) as [LogLevel, string][]) log(level, message)
  reply.give('null')
}

/** Logs a line. The exception of a logger must not end the process or a handler, so it goes to stderr with the line. */
export function log(level: LogLevel, message: string): void {
  if (LEVELS.indexOf(level) < LEVELS.indexOf(minLevel)) return
  try {
    logger[level](message)
  } catch (error) {
    STDERR[level](message)
    STDERR.error(`the logger failed: ${inspect(error)}`)
  }
}
