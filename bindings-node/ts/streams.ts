/** Node stream adapters for producers, consumers and readers. */
import { Readable, Writable } from 'node:stream'

import { ANNOTATIONS } from './annotations.js'
import type { ReceivedBatch } from './batch.js'
import type { AppendOptions, Attributes, Payload } from './outbox.js'
import type { ReceivedRecord } from './record.js'
import { warnOfUnknown } from './warnings.js'

/** Options of `producer.toWritable`. */
export interface WritableOptions<T = Payload> {
  /** Returns the key for a payload. Default: no key. */
  key?: ((payload: T) => string | null | undefined) | undefined
  /** Returns the attributes for a payload. Default: none. */
  attributes?: ((payload: T) => Attributes | undefined) | undefined
  /** Returns the sequence number for a payload, which a producer with a `name` needs. */
  sequence?: ((payload: T) => number | bigint) | undefined
  /** Returns the idempotency key for a payload. Default: none. */
  idempotencyKey?: ((payload: T) => AppendOptions['idempotencyKey']) | undefined
  /** Returns the delivery time for a payload. Default: none. */
  deliverAt?: ((payload: T) => AppendOptions['deliverAt']) | undefined
  /** Returns the delay for a payload, in milliseconds. Default: none. */
  delayMs?: ((payload: T) => AppendOptions['delayMs']) | undefined
  /** Number of payloads that the stream buffers before it signals back-pressure. Default: 16. */
  highWaterMark?: number | undefined
}

/** Options of `toReadable`. */
export interface ReadableOptions {
  /** Number of records that the stream buffers. Default: 16. */
  highWaterMark?: number | undefined
}

/** The destination of a `Writable`. */
export interface PayloadSink {
  /** Returns `undefined` while the buffer is full. The `drain` event signals when to continue. */
  tryAppend(payload: Payload, options?: AppendOptions): Promise<unknown> | undefined
  once(event: 'drain', listener: () => void): unknown
  flush(): Promise<void>
}

export function writableOf(sink: PayloadSink, options: WritableOptions = {}): Writable {
  warnOfUnknown('toWritable', options, ['key', 'attributes', 'sequence', 'highWaterMark', ...ANNOTATIONS])
  const { key, attributes, sequence, idempotencyKey, deliverAt, delayMs, highWaterMark } = options
  const writable = new Writable({
    objectMode: true,
    highWaterMark,
    write(payload: Payload, _encoding, done) {
      const append = () => {
        if (writable.destroyed) return
        try {
          const appended = sink.tryAppend(payload, {
            key: key?.(payload),
            attributes: attributes?.(payload),
            sequence: sequence?.(payload),
            idempotencyKey: idempotencyKey?.(payload),
            deliverAt: deliverAt?.(payload),
            delayMs: delayMs?.(payload),
          })
          if (appended === undefined) return void sink.once('drain', append)
          appended.catch((error: Error) => writable.destroy(error))
          done()
        } catch (error) {
          done(error as Error)
        }
      }
      append()
    },
    final(done) {
      sink.flush().then(() => done(), done)
    },
  })
  return writable
}

/** A source of records. */
export interface BatchSource<T = unknown> {
  nextBatch(): Promise<ReceivedBatch<T> | null>
  /** Closes the source and ends a pending `nextBatch`. */
  end(): Promise<unknown>
}

export function readableOf(source: BatchSource, options: ReadableOptions = {}): Readable {
  // `Readable.from` applies these.
  warnOfUnknown('toReadable', options, ['highWaterMark', 'signal', 'objectMode', 'autoDestroy', 'emitClose'])
  return Readable.from(recordsIn(source), { objectMode: true, ...options })
}

/** Iterates over the records of all batches, and tells `returned` of each. Leaving the loop ends the source. */
export function recordsIn<T>(
  source: BatchSource<T>,
  returned?: (record: ReceivedRecord<T>) => void,
): AsyncIterableIterator<ReceivedRecord<T>> {
  let records: Iterator<ReceivedRecord<T>> = [][Symbol.iterator]()
  /** Concurrent calls share a read, so that no batch replaces an unfinished one. */
  let filling: Promise<boolean> | undefined
  const fill = async () => {
    try {
      const batch = await source.nextBatch()
      if (batch !== null) records = batch[Symbol.iterator]()
      return batch !== null
    } finally {
      filling = undefined
    }
  }
  // Not a generator, whose `return` would wait for a pending `next`.
  const iterator = {
    [Symbol.asyncIterator]: () => iterator,
    async next(): Promise<IteratorResult<ReceivedRecord<T>, undefined>> {
      for (;;) {
        const record = records.next()
        if (!record.done) {
          returned?.(record.value)
          return record
        }
        if (!(await (filling ??= fill()))) return { done: true, value: undefined }
      }
    },
    async return(): Promise<IteratorResult<ReceivedRecord<T>, undefined>> {
      records = [][Symbol.iterator]()
      await source.end()
      return { done: true, value: undefined }
    },
  }
  return iterator
}
