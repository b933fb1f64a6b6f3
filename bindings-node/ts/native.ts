/** Types of the native module, which `src/*.rs` implements. */
import { loadLibrary } from './library.js'

/** Concatenated byte strings and the end offset of each. */
export interface NativeColumn {
  bytes: Buffer
  ends: Uint32Array
}

/** The decoded HRecords of a batch. `src/objects.rs` describes the layout. */
export interface NativeObjects {
  starts: Uint32Array
  values: Float64Array
  tables: string
}

export interface NativeBatch {
  /** Three numbers per record. */
  ids: BigUint64Array
  shardId: bigint
  publishTimeMs: number
  publishTimesMs?: Float64Array
  isRedelivered: boolean
  deliveryCount?: number
  isLastAttempt: boolean
  /** Identifies this delivery in acknowledgements. */
  delivery: number
  content: Buffer
  /** Start and end offset of every payload in `content`. */
  payloads: Uint32Array
  /** Start and end offset of every key in `content`. */
  keys?: Uint32Array
  attributes?: string
  objects?: NativeObjects
  /** Why the batch cannot be decoded, as JSON. */
  error?: string
}

export interface NativeRecords {
  payloads: NativeColumn
  keys: NativeColumn
  /** For each record, the bits of `Flag` in `outbox.ts`. */
  kinds: Uint8Array
  extras: { index: number; isJson: boolean; attributes: string[][]; refusal: string | undefined }[]
  /** For a named producer, the sequence number of each record. */
  sequences: BigUint64Array | undefined
  /** For each record that has annotations: its idempotency key, and its index, delivery time and delay. */
  annotations: { idempotencyKeys: NativeColumn; numbers: Float64Array } | undefined
}

export interface InvalidRecord {
  index: number
  error: string
}

export interface Appended {
  ids: BigUint64Array
  errors: { start: number; end: number; error: string }[]
}

/** The timeout and cancellation handle of a call. */
export interface NativeLimits {
  cancel(): void
}

/** A request from the core to an application callback. */
export interface Question {
  reply: {
    give(answer: string): void
    fail(message: string, exception: unknown): void
  }
  text?: string
}

/** Why the core has cancelled a handler call. */
export type Cancellation = 'stop' | 'lost' | 'timeout'

/** A call that has exceeded the option `limit`. `error` is its failure, as JSON. */
export interface OverdueCall {
  readonly limit: string
  readonly error: string
  end(): void
}

export interface NativeWorker {
  stepper(): (hasEnded: boolean) => number
  details(): { delivery: number; position?: number; tries: number }
  batch(onlyRecord: boolean): NativeBatch
  cancellation(): Cancellation | null
  queue(): void
  begin(): boolean
  keep(): OverdueCall
  isInterrupted(isRunAborted: boolean): boolean
  nextStep(isInvalid: boolean): string | null
  fail(causes: string[], exception: unknown, action: number | string | undefined, isInvalid: boolean): void
}

/**
 * The first arguments of every asynchronous call: the id of the receiver of its result, and its limits. The result
 * arrives through the function passed to `NativePort`.
 */
type CallTarget = [to: number, limits: NativeLimits | undefined]

export interface NativeProducer {
  append(
    to: number,
    records: NativeRecords,
    revocable: boolean,
  ): { invalid: InvalidRecord[]; waits: boolean; posted?: { withdraw(): boolean } }
  mayRefuseCalls(): boolean
  stopIfNamed(reason: string): void
  drain(to: number): void
  flush(...call: [...CallTarget, key?: string]): void
  close(to: number, timeoutMs: number): void
  pending(): [number, number]
  lastSequence(): bigint | null
  observe(): void
}

export interface NativeAcker {
  ack(ids: BigUint64Array, delivery: number): void
  nack(ids: BigUint64Array, delivery: number, delayMs: number | undefined): void
  postpone(ids: BigUint64Array, delivery: number, delayMs: number): void
  extend(ids: BigUint64Array, delivery: number): void
  reject(ids: BigUint64Array, delivery: number, reason: string): void
}

/** Where the records of a consumer come from, as far as that is known. */
export interface NativeOrigin {
  spanName: string
  stream?: string
  host?: string
  port?: number
}

export interface NativeConsumer {
  readonly name: string
  readonly state: string
  readonly stats: string
  readonly isPaused: boolean
  nextBatch(...call: CallTarget): void
  run(...call: [...CallTarget, by: { handler: number; options: string; records: boolean }]): void
  pause(): void
  resume(): void
  drain(timeoutMs: number): void
  pulledFinished(to: number): void
  acker(): NativeAcker
  origin(): NativeOrigin
  flushAcks(...call: CallTarget): void
  stop(to: number, timeoutMs: number): void
}

export interface NativeReader {
  readonly position: string
  readonly gaps: string
  readonly gapCount: number
  readonly readerId: string | null
  read(...call: [...CallTarget, maxBatches: number]): void
  close(to: number): void
}

export interface NativeRows {
  readonly columns: string[]
  readonly warnings: string
  readonly progress: string
  takeWarnings(): string
  checkFinite(): void
  nextBatch(...call: CallTarget): void
  close(to: number): void
}

export interface NativeStatementResult {
  parts: string[]
  rowCount?: number
  columns: string[]
  warnings: string
}

export interface NativePosition {
  readonly text: string
  readonly shards: bigint[]
  lastRead(shardId: bigint): string | null
  advance(ids: BigUint64Array): void
}

export interface ReadTarget {
  shard?: bigint
  key?: string
  onlyShard: boolean
}

export interface NativeClient {
  readonly nodes: string
  readonly isClosed: boolean
  call(...call: [...CallTarget, name: string, args: string]): void
  events(to: number): void
  metrics(): [string, number][]
  append(...call: [...CallTarget, stream: string, records: NativeRecords, options: string]): void
  producer(...call: [...CallTarget, stream: string, options: string, observer: number]): void
  consumer(...call: [...CallTarget, subscription: string, options: string, listener: number]): void
  reader(...call: [...CallTarget, stream: string, of: ReadTarget, options: string]): void
  polledReader(...call: [...CallTarget, stream: string, shard: bigint, options: string]): void
  query(...call: [...CallTarget, sql: string, parameters: string, stored: boolean]): void
  execute(...call: [...CallTarget, sql: string, parameters: string]): void
  readShardReader(...call: [...CallTarget, readerId: string, maxBatches: number, waitMs: number]): void
  close(to: number, timeoutMs: number): void
}

export interface NativePort {
  hold(hold: boolean): void
}

interface Binding {
  coreVersion(): string
  appendOptions(): string[]
  payloadRow(payload: Buffer, isHrecord: boolean): string
  hrecordPayload(json: string): Buffer
  labelRefusal(json: string): string | null
  errorKinds(): { name: string; className: string; number: number; doc: string }[]
  receiveLogs(port: NativePort, to: number, level: string, isDefault: boolean): void
  leaveAtExit(consumers: NativeConsumer[]): void
  Limits: new (timeoutMs?: number) => NativeLimits
  NativePort: new (tell: (to: number, error: string | null, value: unknown) => void) => NativePort
  NativePosition: new (text: string) => NativePosition
  connect(
    port: NativePort,
    ...call: [...CallTarget, url: string, options: string, functions: { tokenProvider?: number; nameResolver?: number }]
  ): void
}

export const binding = loadLibrary() as Binding
