// Random numbers that depend only on HSTREAM_TEST_SEED.
const SEED = Number(process.env.HSTREAM_TEST_SEED || 1)
const MODULUS = 0x7fffffff

/**
 * Returns a function that draws an integer below its argument (MINSTD). Each offset gives another sequence.
 * @param {number} offset
 * @returns {(limit: number) => number}
 */
export function seeded(offset) {
  let state = (SEED + offset) % MODULUS || 1
  return (limit) => (state = (state * 48271) % MODULUS) % limit
}
