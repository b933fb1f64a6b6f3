/** The converted batches whose records the workers of a run share. */
import { ReceivedBatch } from './batch.js'

/** How many batches are kept beyond one per worker. */
const SPARE = 8

/** @internal */
export class SharedBatch {
  /** If not, each record is converted alone, so that only the faulty ones fail. */
  readonly isReadable: boolean
  #left: number
  #forget: () => void

  constructor(
    readonly batch: ReceivedBatch,
    forget: () => void,
  ) {
    this.isReadable = ReceivedBatch.isReadable(batch)
    this.#left = batch.length
    this.#forget = forget
  }

  /** Counts a record that a worker has taken. */
  count(): void {
    if (--this.#left === 0) this.#forget()
  }
}

/** Keeps each batch until its last record is taken. The core may drop records, so the number is limited too. @internal */
export class SharedBatches {
  /** By the number of their delivery, the least recently used first. */
  readonly #batches = new Map<number, SharedBatch>()
  #limit = SPARE

  addWorker(): void {
    this.#limit += 1
  }

  get(delivery: number, convert: () => ReceivedBatch): SharedBatch {
    const batches = this.#batches
    const shared = batches.get(delivery) ?? new SharedBatch(convert(), () => batches.delete(delivery))
    batches.delete(delivery)
    batches.set(delivery, shared)
    if (batches.size > this.#limit) batches.delete(batches.keys().next().value!)
    return shared
  }
}
