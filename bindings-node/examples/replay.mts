/**
 * Reads the events appended since its last run, without a subscription. It stores its position in the file given as the
 * first argument.
 */
import { readFile, writeFile } from 'node:fs/promises'

import { connect } from 'hstreamdb'

const file = process.argv[2] ?? 'position'
const from = await readFile(file, 'utf8').catch(() => 'earliest')

await using client = await connect(process.env.HSTREAM_URL ?? 'hstream://127.0.0.1:6570')
const reader = await client.streamReader('events', { from, until: 'latest' })
let events = 0
for await (const batch of reader) {
  events += batch.length
  await writeFile(file, String(reader.position))
}
console.log(`${events} events since the last time`)
