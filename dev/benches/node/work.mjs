// Verifiable records and timing helpers for the Node benchmarks.

/** Records per call, as in the yardstick of the core. */
export const CALL = 500
/** Digits in a record's number. */
const DIGITS = 10

/**
 * Makes records of a number and padding, as `core-client/benches/work.rs` does, before the clock starts. Returns a
 * function that lists the records from `start` to `end`.
 */
export function payloads(count, size) {
  const all = Buffer.alloc(count * size, 'x')
  const records = Array.from({ length: count }, (_, number) => {
    all.write(`${String(number).padStart(DIGITS, '0')}:`, number * size, size, 'latin1')
    return all.subarray(number * size, (number + 1) * size)
  })
  return (start, end) => records.slice(start, end)
}

function numberOf(payload) {
  let number = 0
  for (let digit = 0; digit < DIGITS; digit += 1) number = 10 * number + payload[digit] - 0x30
  return number
}

/** Every record's length and number are checked, and the padding of every record whose number is a multiple of this. */
const SAMPLE = 61

/** Verifies records as they arrive. Comparing all bytes in JavaScript would cost as much as receiving them. */
export class Received {
  #model
  #seen
  #left

  constructor(count, size) {
    this.#model = payloads(1, size)(0, 1)[0]
    this.#seen = new Uint8Array(count)
    this.#left = count
  }

  get isComplete() {
    return this.#left === 0
  }

  add(payload) {
    const number = numberOf(payload)
    const { length } = this.#model
    if (payload.length !== length || (number % SAMPLE === 0 && this.#model.compare(payload, DIGITS, length, DIGITS))) {
      throw new Error('a record was changed')
    }
    if (this.#seen[number] !== 0) throw new Error(`record ${number} came twice, or was never appended`)
    this.#seen[number] = 1
    this.#left -= 1
  }

  /** Throws unless all records were received. */
  check() {
    if (!this.isComplete) throw new Error(`${this.#left} records did not arrive`)
  }
}

/** The record size and the limit for unacknowledged records in `core-client/benches/jobs/mod.rs`. */
const WORKERS_RECORD_BYTES = 100
export const WORKERS_WINDOW = 100_000

/** Checks the length and number of each record that `core-client/benches/workers.rs` has appended. */
export class Tally {
  #seen
  #left

  constructor(count) {
    this.#seen = new Uint8Array(count)
    this.#left = count
  }

  /** Returns whether all records have arrived. */
  add(payload) {
    const number = numberOf(payload)
    if (this.#seen[number] !== 0 || payload.length !== WORKERS_RECORD_BYTES) {
      throw new Error(`record ${number} came twice or was changed`)
    }
    this.#seen[number] = 1
    this.#left -= 1
    return this.#left === 0
  }

  /** Throws unless all records were received. */
  check() {
    if (this.#left > 0) throw new Error(`${this.#left} records did not arrive`)
  }
}

/** Limits the number of pending groups of receipts, as an application would. */
export class Window {
  #groups = []
  #limit

  constructor(limit = 20) {
    this.#limit = limit
  }

  async add(answers) {
    // The results are dropped, or they would survive garbage collections.
    this.#groups.push(Promise.all(answers).then(() => undefined))
    if (this.#groups.length > this.#limit) await this.#groups.shift()
  }

  end() {
    return Promise.all(this.#groups)
  }
}

/** Measures records per second, and CPU microseconds per record in all threads of this process. */
export async function measure(count, work) {
  const began = performance.now()
  const before = process.cpuUsage()
  await work()
  const { user, system } = process.cpuUsage(before)
  return [Math.round(count / ((performance.now() - began) / 1000)), Number(((user + system) / count).toFixed(3))]
}
