// The structured records of the benchmarks, and the loops that append them.
import assert from 'node:assert/strict'

import { CALL, Window } from './work.mjs'

/** Every record whose id is a multiple of this is compared in full. */
const SAMPLE = 997
const WARM_UP = 50_000

const order = (n) => ({
  id: n,
  user: `user-${n % 1000}`,
  item: `item-${n % 50}`,
  price: (n % 10000) / 100 + 0.005,
  quantity: (n % 7) + 1,
  paid: n % 2 === 0,
})

/** Runs `work` with a few orders to warm it up, and then with `count`. Returns the second result. */
export async function withOrders(count, work) {
  const orders = Array.from({ length: count }, (_, n) => order(n))
  await work(orders.slice(0, WARM_UP))
  return work(orders)
}

/** Passes the orders to `append` in groups. It returns a list of promises. */
export async function appendAll(orders, append) {
  const window = new Window()
  for (let start = 0; start < orders.length; start += CALL) await window.add(append(orders.slice(start, start + CALL)))
  await window.end()
}

/** Checks received orders by their number, the sum of their ids, and a sample. */
export class ReceivedOrders {
  #count
  #received = 0
  #sum = 0
  #sample = []

  constructor(count) {
    this.#count = count
  }

  get isComplete() {
    return this.#received >= this.#count
  }

  add(received) {
    this.#received += 1
    this.#sum += received.id
    if (received.id % SAMPLE === 0) this.#sample.push(received)
  }

  check() {
    assert.deepEqual([this.#received, this.#sum], [this.#count, (this.#count * (this.#count - 1)) / 2])
    for (const received of this.#sample) assert.deepEqual(received, order(received.id))
  }
}
