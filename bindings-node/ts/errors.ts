/** Error classes: one subclass of `HStreamError` per error kind. */
import { types } from 'node:util'

/** The category of an error. Each kind has its own class. */
export type ErrorKind =
  | 'unavailable'
  | 'routing'
  | 'not_found'
  | 'already_exists'
  | 'invalid_argument'
  | 'failed_precondition'
  | 'unauthenticated'
  | 'permission_denied'
  | 'timeout'
  | 'outcome_unknown'
  | 'overloaded'
  | 'closed'
  | 'cancelled'
  | 'codec'
  | 'unimplemented'
  | 'internal'

/** The fields of an error besides its message. */
export interface ErrorDetails {
  kind: ErrorKind
  operation?: string
  resource?: string
  status?: number
  code?: number
  sqlstate?: string
  position?: { line: number; column: number }
  serverMessage?: string
  extra?: unknown
  node?: string
  retryable?: boolean
  mayHaveBeenApplied?: boolean
}

/** Base class of all client errors. `message` is one line with the operation, resource, node and advice. */
export class HStreamError extends Error {
  /** The category of the error. Each kind has its own class. */
  readonly kind: ErrorKind
  /** The operation that failed. */
  readonly operation: string | undefined
  /** The affected stream, subscription or shard. */
  readonly resource: string | undefined
  /** gRPC status number. */
  readonly status: number | undefined
  /** Error code of the server. */
  readonly code: number | undefined
  /** PostgreSQL's code for the kind of error, such as `23505` for a duplicate key. */
  readonly sqlstate: string | undefined
  /** The place of the error in the SQL statement. Both numbers start at 1. */
  readonly position: { line: number; column: number } | undefined
  /** The message that the server sent. */
  readonly serverMessage: string | undefined
  /** Additional data from the server, as parsed JSON. */
  readonly extra: unknown
  /** The node that responded or was tried. */
  readonly node: string | undefined
  /** Whether a later retry may succeed. */
  readonly retryable: boolean
  /** Whether the server may have applied the request despite the error. A retry could then duplicate it. */
  readonly mayHaveBeenApplied: boolean

  constructor(message: string, details: ErrorDetails) {
    super(message)
    this.kind = details.kind
    this.operation = details.operation ?? undefined
    this.resource = details.resource ?? undefined
    this.status = details.status ?? undefined
    this.code = details.code ?? undefined
    this.sqlstate = details.sqlstate ?? undefined
    this.position = details.position ?? undefined
    this.serverMessage = details.serverMessage ?? undefined
    this.extra = details.extra ?? undefined
    this.node = details.node ?? undefined
    this.retryable = details.retryable ?? false
    this.mayHaveBeenApplied = details.mayHaveBeenApplied ?? false
  }

  override get name(): string {
    // Look up this package's classes in a table, because minifiers rename classes.
    return classNames.get(this.constructor) ?? this.constructor.name
  }
}

/** No server could be reached. */
export class UnavailableError extends HStreamError {}
/** The node does not own the resource, and no owner was found. */
export class RoutingError extends HStreamError {}
/** The stream, subscription or shard does not exist. */
export class NotFoundError extends HStreamError {}
/** The resource already exists. */
export class AlreadyExistsError extends HStreamError {}
/** An argument, an option or a record is invalid. */
export class InvalidArgumentError extends HStreamError {}
/** The resource's state does not allow the operation. */
export class FailedPreconditionError extends HStreamError {}
/** The credentials are missing or invalid. */
export class UnauthenticatedError extends HStreamError {}
/** The authenticated user is not allowed to perform the operation. */
export class PermissionDeniedError extends HStreamError {}
/** No response arrived in time. */
export class TimeoutError extends HStreamError {}
/** The request may or may not have been applied. A retry could duplicate it. */
export class OutcomeUnknownError extends HStreamError {}
/** A limit of the client or the server was reached. */
export class OverloadedError extends HStreamError {}
/** The client, producer, consumer or reader is closed. */
export class ClosedError extends HStreamError {}
/** The call was cancelled. */
export class CancelledError extends HStreamError {}
/** Data cannot be decoded or encoded. */
export class CodecError extends HStreamError {}
/** The server does not support the call. */
export class UnimplementedError extends HStreamError {}
/** A bug in the server or in this client. */
export class InternalError extends HStreamError {}

/** The class of each kind. */
export const errorClasses: Readonly<Record<ErrorKind, typeof HStreamError>> = {
  unavailable: UnavailableError,
  routing: RoutingError,
  not_found: NotFoundError,
  already_exists: AlreadyExistsError,
  invalid_argument: InvalidArgumentError,
  failed_precondition: FailedPreconditionError,
  unauthenticated: UnauthenticatedError,
  permission_denied: PermissionDeniedError,
  timeout: TimeoutError,
  outcome_unknown: OutcomeUnknownError,
  overloaded: OverloadedError,
  closed: ClosedError,
  cancelled: CancelledError,
  codec: CodecError,
  unimplemented: UnimplementedError,
  internal: InternalError,
}

const classNames = new Map<unknown, string>([[HStreamError, 'HStreamError']])
for (const [kind, type] of Object.entries(errorClasses)) {
  classNames.set(type, `_${kind}`.replace(/_(.)/g, (_, letter: string) => letter.toUpperCase()) + 'Error')
}

/** Sets the error's `cause` and returns the error. */
export function withCause<E extends Error>(error: E, cause: unknown): E {
  // The same property attributes as `new Error` uses.
  return Object.defineProperty(error, 'cause', { value: cause, writable: true, configurable: true })
}

/** Creates an error of the class for `details.kind`. */
export function makeError(message: string, details: ErrorDetails): HStreamError {
  const Class = errorClasses[details.kind] ?? HStreamError
  return new Class(message, details)
}

/** Rebuilds an error from the native module's JSON. */
export function fromJson(text: string): HStreamError {
  const { hstreamdb, text: line, message, ...rest } = JSON.parse(text)
  return makeError(line, { ...rest, kind: hstreamdb, serverMessage: message })
}

/** Converts an exception of the native module. An argument of the wrong type becomes `InvalidArgumentError`. */
export function fromNative(thrown: unknown): unknown {
  // `instanceof Error` fails if modules run in their own context, as in Jest: native errors come from another one.
  if (!types.isNativeError(thrown) || thrown instanceof HStreamError) return thrown
  const { message, code } = thrown as Error & { code?: unknown }
  if (message.startsWith('{"')) {
    try {
      return fromJson(message)
    } catch {
      return thrown
    }
  }
  if (typeof code === 'string' && /(Arg|Expected)$/.test(code)) {
    return new InvalidArgumentError(wrongType(code, message), { kind: 'invalid_argument' })
  }
  return thrown
}

/** Rewrites the native module's type error with JavaScript's type names. */
function wrongType(code: string, message: string): string {
  if (code === 'BigintExpected') return 'wrong argument: a bigint is expected, such as 7n'
  const match = /value (?:`(.+)` )?into rust type `(\w+)`/s.exec(message)
  if (match === null) return message || `wrong argument: ${code}`
  const [, given, wanted] = match
  const type = wanted === 'String' ? 'string' : wanted === 'bool' ? 'boolean' : 'number'
  return `wrong argument: a ${type} is expected${given === undefined ? '' : `, not ${given.trim().toLowerCase()}`}`
}

/** Runs a synchronous native call and converts its errors to `HStreamError`. */
export function native<T>(call: () => T): T {
  try {
    return call()
  } catch (error) {
    throw fromNative(error)
  }
}
