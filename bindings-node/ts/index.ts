/**
 * HStreamDB client. Start with {@link connect}.
 *
 * A new program needs these calls of {@link HStreamClient}:
 *
 * - `createStream`, `createSubscription` and `createQueue` create resources.
 * - `append` writes a record, and a `producer` writes many.
 * - A `consumer` processes them with `runRecords` or `run`.
 * - A `streamReader` replays them with `records`.
 * - `execute` runs a SQL statement, and `query` follows one with `EMIT CHANGES`.
 *
 * @module hstreamdb
 */
export { ReceivedBatch } from './batch.js'
export type * from './calls.js'
export { HStreamClient, type DirectOptions } from './client.js'
export { strictCodec, type Codec, type CodecOption, type ProtobufType } from './codec.js'
export { connect, type ConnectOptions, type Token } from './connect.js'
export { Consumer, type ConsumerStats, type StopReport } from './consumer.js'
export { Decimal } from './decimal.js'
export {
  AlreadyExistsError,
  CancelledError,
  ClosedError,
  CodecError,
  FailedPreconditionError,
  HStreamError,
  InternalError,
  InvalidArgumentError,
  NotFoundError,
  OutcomeUnknownError,
  OverloadedError,
  PermissionDeniedError,
  RoutingError,
  TimeoutError,
  UnauthenticatedError,
  UnavailableError,
  UnimplementedError,
  type ErrorKind,
} from './errors.js'
export type {
  BatchReport,
  ClientEvents,
  ConsumerEvents,
  ConsumerState,
  HandlerFailure,
  ProducerEvents,
} from './events.js'
export type { StatementResult } from './execute.js'
export type { FailureAction } from './failures.js'
export type { HandlerContext } from './handler-context.js'
export type { RunOptions } from './handlers.js'
export { setLogger, type Logger, type LogLevel } from './logger.js'
export type * from './options.js'
export type { AppendOptions, Attributes, BulkAttributes, Fields, Payload } from './outbox.js'
export type { AppendAnnotations, BulkAnnotations } from './annotations.js'
export type { QueryParameters } from './parameters.js'
export { StreamPosition } from './position.js'
export { Producer, type CloseReport } from './producer.js'
export { KeyReader, PolledReader, Reader, ShardReader, StreamReader, type ReadGap } from './reader.js'
export { RecordId, type ReceivedAttributes, type ReceivedRecord } from './record.js'
export type * from './resources.js'
export { Rows, type PendingRows, type ScanProgress } from './rows.js'
export { SqlDate, SqlInterval, SqlTime } from './sql-times.js'
export type { StandardSchema } from './standard-schema.js'
export type { QueryOptions, QueryWarning } from './statement.js'
export type { ReadableOptions, WritableOptions } from './streams.js'
export type { TracerProvider } from './tracing.js'
