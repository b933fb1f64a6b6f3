/** How appended records ended. */
import { HStreamError, fromJson, makeError, withCause } from './errors.js'
import type { Appended, InvalidRecord } from './native.js'
import { type RecordId, idsOf } from './record.js'

/** Why a record was not stored. */
export class Failure {
  constructor(readonly error: unknown) {}
}

/** A record is stored under its id, or it failed. */
export type Outcome = RecordId | Failure

/** The id of a record that was stored; throws the error of another one. */
export function idOf(outcome: Outcome): RecordId {
  if (outcome instanceof Failure) throw outcome.error
  return outcome
}

/** The ids of records that were stored. Throws the first error if some were not; its `ids` then has `null` for those. */
export function storedIds(outcomes: Outcome[]): RecordId[] {
  const failure = outcomes.find((outcome) => outcome instanceof Failure)
  if (failure === undefined) return outcomes as RecordId[]
  const { error } = failure as Failure
  if (!(error instanceof HStreamError)) throw error
  // Calls that fail together share their error, and each has ids of its own.
  const own = makeError(error.message, error)
  if ('cause' in error) withCause(own, error.cause)
  const ids = outcomes.map((outcome) => (outcome instanceof Failure ? null : outcome))
  throw Object.defineProperty(own, 'ids', { value: ids, enumerable: false, configurable: true })
}

/** The outcomes of records that crossed together, from what the core tells about those that it took. */
export function outcomesOf({ ids, errors }: Appended, invalid: InvalidRecord[]): Outcome[] {
  const outcomes: Outcome[] = idsOf(ids)
  for (const { start, end, error } of errors) outcomes.fill(new Failure(fromJson(error)), start, end)
  // Ascending: each goes back to the place that it had.
  for (const { index, error } of invalid) outcomes.splice(index, 0, new Failure(fromJson(error)))
  return outcomes
}

/**
 * Records that cross into the core together.
 *
 * Each is asked for when it is pushed, by a `then` of one promise. Its reactions run in the order of these calls, so none has to know
 * its record. Until it is stored a record then keeps two objects alive, not seven: V8 spends its time on those that outlive a turn.
 */
export class PendingAppends {
  #end!: () => void
  #ended = new Promise<void>((resolve) => {
    this.#end = resolve
  })
  #outcomes: Outcome[] = []
  #next = 0
  #takeOne = () => idOf(this.#outcomes[this.#next++]!)

  /** The next record. */
  one(): Promise<RecordId> {
    return this.#ended.then(this.#takeOne)
  }

  /** So many of the next records. */
  many(count: number): Promise<Outcome[]> {
    return this.#ended.then(() => this.#outcomes.slice(this.#next, (this.#next += count)))
  }

  /** Resolves what was asked for. */
  end(outcomes: Outcome[]): void {
    this.#outcomes = outcomes
    this.#end()
  }
}
