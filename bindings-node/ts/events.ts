/** Typed events of clients, producers and consumers. */
import { EventEmitter } from 'node:events'

import type { ReceivedBatch } from './batch.js'
import type { HStreamError } from './errors.js'
import type { RecordId } from './record-id.js'
import type { Node } from './resources.js'
import { camel, fromText } from './values.js'

/** An `EventEmitter` with typed events. Every event has one argument. */
export abstract class Emitter<Events extends object> extends EventEmitter {
  constructor() {
    super()
    super.on('newListener', (name) => this.wanted(String(name)))
  }

  /** Called before a listener is added. @internal */
  protected wanted(_name: string): void {}

  override on<Name extends keyof Events & string>(name: Name, listener: (event: Events[Name]) => void): this {
    return super.on(name, listener)
  }

  override once<Name extends keyof Events & string>(name: Name, listener: (event: Events[Name]) => void): this {
    return super.once(name, listener)
  }

  override off<Name extends keyof Events & string>(name: Name, listener: (event: Events[Name]) => void): this {
    return super.off(name, listener)
  }

  /** Emits an event, but drops an `error` without a listener, which would end the process. @internal */
  protected tell<Name extends keyof Events & string>(name: Name, event: Events[Name]): void {
    if (name !== 'error' || this.listenerCount(name) > 0) this.emit(name, event)
  }
}

/** Parses an event into its name and value. */
export function eventOf(text: string): [name: string, event: unknown] {
  const [name, event] = fromText(text) as [string, unknown]
  return [camel(name), event]
}

/** Membership and connection events of a client. A node's address is `host:port`. */
export interface ClientEvents {
  /** The cluster has a new running node. */
  nodeAdded: { node: Node }
  /** The cluster no longer considers a node to be running. */
  nodeRemoved: { node: Node }
  /** The cluster reports a new state for a node. */
  nodeStateChanged: { node: Node; before: Node['state'] }
  /** A call to a node failed in transit. Calls prefer other nodes until it responds. */
  nodeSuspect: { address: string; error: HStreamError }
  /** A suspect node responded again. */
  nodeTrusted: { address: string }
  /** A node responded on a new connection. `connections` is the number now open to it. */
  connected: { address: string; connections: number }
  /** A connection closed. `connections` is the number still open. */
  disconnected: { address: string; connections: number }
  /** No node responded to a refresh of the node list. The client keeps the old list. */
  discoveryFailed: { error: HStreamError }
  /** The client was closed. */
  closed: Record<string, never>
}

/** The outcome of one batch of a producer. */
export interface BatchReport {
  /** The batch's shard. */
  shardId: bigint
  /** Number of records. */
  records: number
  /** Encoded size of the records; after compression if the batch was sent. */
  bytes: number
  /** Milliseconds since the producer accepted the first record. */
  tookMs: number
  /** One id per record, in order; absent if the batch failed. */
  ids?: RecordId[]
  /** Why the batch failed. */
  error?: HStreamError
}

/** Events of a producer. */
export interface ProducerEvents {
  /** A batch was stored or has failed. */
  batch: BatchReport
  /** The buffer has space again, after `tryAppend` found it full. */
  drain: undefined
  /**
   * Records could not be stored. With a listener for this event, a failed `append` that is not awaited causes no
   * unhandled rejection.
   */
  error: HStreamError
}

/** The state of a consumer. */
export type ConsumerState = 'connecting' | 'connected' | 'reconnecting' | 'stopping' | 'closed'

/** A failed handler call, passed to `onFailure` and to the consumer's `failure` event. */
export interface HandlerFailure<T = unknown> {
  /** The value that the handler threw, the `CodecError` of an invalid record, or the `TimeoutError` of a time limit. */
  readonly error: unknown
  /** The batch that the handler received; for `runRecords`, a batch of one record. */
  readonly batch: ReceivedBatch<T>
  /** Number of calls in this attempt so far. The `batch` has `deliveryCount` and `isLastAttempt`. */
  readonly tries: number
}

/** Events of a consumer. */
export interface ConsumerEvents {
  /** The new state, after the consumer attached, lost its session or ended. */
  state: ConsumerState
  /** The consumer attached to `node` under `name`. */
  connected: { name: string; node: string }
  /** The session was lost. The consumer retries after `delayMs` and keeps its acknowledgements. */
  reconnecting: { error: HStreamError; delayMs: number }
  /** The requested name remained in use, so the consumer continues under another one. */
  renamed: { name: string }
  /** Records were redelivered. `acked` of them had been acknowledged; the client resends those acknowledgements. */
  redelivered: { records: number; acked: number }
  /** A handler has thrown, or the codec has refused its record. With a listener, the client does not log the error. */
  failure: HandlerFailure
  /** A batch cannot be decoded. It can be acknowledged by its ids. */
  unreadable: { first?: RecordId; records: number; error: HStreamError }
  /** The subscription was deleted and recreated. Acknowledgements for the old one were dropped. */
  subscriptionReplaced: Record<string, never>
  /** The consumer has ended, by `stop` or because of `error`. */
  closed: { error?: HStreamError }
  /** The error that ended the consumer. */
  error: HStreamError
}
