/** Streams of Node over producers, consumers and readers. */
import { Readable, Writable } from 'node:stream'

import type { AppendOptions, Attributes, Payload } from './outbox.js'
import type { ReceivedBatch, ReceivedRecord } from './record.js'

/** Options of `producer.toWritable`. */
export interface WritableOptions {
  /** Gives the key of a payload. Default: no key. */
  key?: ((payload: Payload) => string | null | undefined) | undefined
  /** Gives the attributes of a payload. Default: none. */
  attributes?: ((payload: Payload) => Attributes | undefined) | undefined
  /** Payloads that the stream holds before it says that it is full. Default: 16. */
  highWaterMark?: number | undefined
}

/** Options of `toReadable`. */
export interface ReadableOptions {
  /** Records that the stream holds ahead of its reader. Default: 16. */
  highWaterMark?: number | undefined
}

/** What payloads go to. */
export interface PayloadSink {
  /** Gives nothing while there is no room; the event `drain` says when to go on. */
  tryAppend(payload: Payload, options?: AppendOptions): Promise<unknown> | undefined
  once(event: 'drain', listener: () => void): unknown
  flush(): Promise<void>
}

export function writableOf(sink: PayloadSink, options: WritableOptions = {}): Writable {
  const { key, attributes, highWaterMark } = options
  const writable = new Writable({
    objectMode: true,
    highWaterMark,
    write(payload: Payload, _encoding, done) {
      const append = () => {
        if (writable.destroyed) return
        try {
          const appended = sink.tryAppend(payload, { key: key?.(payload), attributes: attributes?.(payload) })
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

/** What records come from. */
export interface BatchSource {
  nextBatch(): Promise<ReceivedBatch | null>
  /** Ends a pending `nextBatch`, too. */
  end(): Promise<unknown>
}

export function readableOf(source: BatchSource, options: ReadableOptions = {}): Readable {
  let records: Iterator<ReceivedRecord> = [][Symbol.iterator]()
  // Not a generator: the end of one waits for its pending `next`.
  const iterator = {
    [Symbol.asyncIterator]: () => iterator,
    async next(): Promise<IteratorResult<ReceivedRecord, undefined>> {
      for (;;) {
        const record = records.next()
        if (!record.done) return record
        const batch = await source.nextBatch()
        if (batch === null) return { done: true, value: undefined }
        records = batch[Symbol.iterator]()
      }
    },
    async return(): Promise<IteratorResult<ReceivedRecord, undefined>> {
      await source.end()
      return { done: true, value: undefined }
    },
  }
  return Readable.from(iterator, { objectMode: true, ...options })
}
