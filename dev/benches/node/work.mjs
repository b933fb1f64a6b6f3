// Verifiable records and timing helpers for the Node benchmarks.
import { crc32 } from 'node:zlib'

/** Writes a record with its number and a checksum. */
function fill(body, number) {
  body.fill(`${String(number).padStart(10, '0')}:`)
  body.writeUInt32BE(checksum(body), body.length - 4)
  return body
}

// Node 20.15 and later have it natively; it is not part of what is measured.
const checksum = (body) => crc32(body.subarray(0, -4))

/**
 * Returns the records from `start` to `end`. They share one buffer and are objects only while in use, so that the
 * benchmark's own data causes no garbage collection work.
 */
export function payloads(count, size) {
  const all = Buffer.alloc(count * size)
  const record = (number) => all.subarray(number * size, (number + 1) * size)
  for (let number = 0; number < count; number += 1) fill(record(number), number)
  return (start, end) => Array.from({ length: Math.min(end, count) - start }, (_, place) => record(start + place))
}

/** Copies received records into one buffer. */
export class Received {
  #bytes
  #size
  #records = 0

  constructor(count, size) {
    // Touch every page now, so that page faults are not measured.
    this.#bytes = Buffer.alloc(count * size, 1)
    this.#size = size
  }

  get isComplete() {
    return this.#records * this.#size >= this.#bytes.length
  }

  add(payload) {
    if (payload.length !== this.#size) throw new Error('a record was changed')
    this.#bytes.set(payload, this.#records * this.#size)
    this.#records += 1
  }

  /** Throws unless all records were received unchanged. */
  check() {
    const numbers = new Set()
    for (let start = 0; start < this.#bytes.length; start += this.#size) {
      const each = this.#bytes.subarray(start, start + this.#size)
      if (each.readUInt32BE(this.#size - 4) !== checksum(each)) throw new Error('a record was changed')
      numbers.add(Number(each.toString('latin1', 0, 10)))
    }
    const count = this.#bytes.length / this.#size
    if (numbers.size !== count) throw new Error(`${numbers.size} of ${count} records arrived`)
  }
}

/** Limits the number of pending groups of receipts, as an application would. */
export class Window {
  #groups = []

  async add(answers) {
    this.#groups.push(Promise.all(answers))
    if (this.#groups.length > 20) await this.#groups.shift()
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
