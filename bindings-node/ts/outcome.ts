/** Outcomes of appended records. */
import { HStreamError, fromJson, makeError, withCause } from './errors.js'
import type { Appended, InvalidRecord } from './native.js'
import { type RecordId, idsOf } from './record-id.js'

/** Why a record was not stored. */
export class Failure {
  constructor(readonly error: unknown) {}
}

/** The id of a stored record, or its failure. */
export type Outcome = RecordId | Failure

/** Returns the id of a stored record, or throws its error. */
export function idOf(outcome: Outcome): RecordId {
  if (outcome instanceof Failure) throw outcome.error
  return outcome
}

/** Returns the ids, or throws the first error. The error's `ids` has `null` for each failed record. */
export function storedIds(outcomes: Outcome[]): RecordId[] {
  for (const outcome of outcomes) if (outcome instanceof Failure) throw withIds(outcome.error, outcomes)
  return outcomes as RecordId[]
}

function mayBeStored(outcome: Outcome): boolean {
  return !(outcome instanceof Failure) || (outcome.error instanceof HStreamError && outcome.error.mayHaveBeenApplied)
}

function withIds(error: unknown, outcomes: Outcome[]): unknown {
  if (!(error instanceof HStreamError)) return error
  // Copy the error: calls that fail together share it, but each has its own ids.
  const own = makeError(error.message, { ...error, mayHaveBeenApplied: outcomes.some(mayBeStored) })
  if ('cause' in error) withCause(own, error.cause)
  const ids = outcomes.map((outcome) => (outcome instanceof Failure ? null : outcome))
  return Object.defineProperty(own, 'ids', { value: ids, enumerable: false, configurable: true })
}

/** Merges the core's outcomes with the records that it rejected as invalid. */
export function outcomesOf({ ids, errors }: Appended, invalid: InvalidRecord[]): Outcome[] {
  const outcomes: Outcome[] = idsOf(ids)
  for (const { start, end, error } of errors) outcomes.fill(new Failure(fromJson(error)), start, end)
  // The indexes ascend, so each failure returns to its original position.
  for (const { index, error } of invalid) outcomes.splice(index, 0, new Failure(fromJson(error)))
  return outcomes
}

/**
 * The promises of the records in one native call.
 *
 * Each record's promise is a `then` of one shared promise. Reactions run in registration order, so none needs an index.
 * A pending record then keeps two objects alive instead of seven, which matters because V8's collector spends its time
 * on surviving objects.
 */
export class PendingAppends {
  #end!: () => void
  #ended = new Promise<void>((resolve) => {
    this.#end = resolve
  })
  #outcomes: Outcome[] = []
  #next = 0
  #takeOne = () => idOf(this.#outcomes[this.#next++]!)

  /** Returns the promise for the next record. */
  one(): Promise<RecordId> {
    return this.#ended.then(this.#takeOne)
  }

  /** Returns a promise for the next `count` records. */
  many(count: number): Promise<Outcome[]> {
    return this.#ended.then(() => this.#outcomes.slice(this.#next, (this.#next += count)))
  }

  /** Settles all promises. */
  end(outcomes: Outcome[]): void {
    this.#outcomes = outcomes
    // This object may be in V8's old generation, from where it would keep the ids alive until a full collection.
    void this.#ended.then(() => void (this.#outcomes = []))
    this.#end()
  }
}
