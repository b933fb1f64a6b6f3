// The time limits of all tests.
const { HSTREAM_TEST_ALL, HSTREAM_TEST_FULL } = process.env

/** The only upper bound on a wait: a test that reaches it has hung. */
export const HANG_MS = 120_000

/** The runner's limit, which Node 20 applies to a whole file. It is later, so that the wait that hung reports first. */
export const FILE_MS = HANG_MS * (HSTREAM_TEST_FULL ? 25 : HSTREAM_TEST_ALL ? 5 : 2)

/** A value for a timer that must not fire during a test. */
export const NEVER_MS = 3_600_000
