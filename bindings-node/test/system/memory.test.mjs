// Measures the memory of whole processes.
import assert from 'node:assert/strict'
import { test } from 'node:test'

import { FILE_MS } from '../deadlines.mjs'
import { client, server } from '../queue.mjs'
import { runScript } from '../script.mjs'

const { HSTREAM_TEST_ALL, HSTREAM_TEST_FULL } = process.env
const CYCLES = HSTREAM_TEST_FULL ? 100_000 : HSTREAM_TEST_ALL ? 5_000 : 200

test('repeated connect, append and close cycles leak no memory', async () => {
  await client.createStream('cycles')
  const { code, output } = await runScript(
    server.url,
    `const used = () => { gc(); gc(); const { rss, heapUsed } = process.memoryUsage(); return [heapUsed, rss] }
    const cycle = async () => {
      const client = await connect(url)
      const producer = await client.producer('cycles')
      await producer.append('x')
      await producer.close()
      await client.close()
    }
    // The allocator retains freed memory for a while, so the minimum of many samples counts.
    const samples = []
    for (let number = 0; number < ${CYCLES}; number += 1) {
      await cycle()
      if (number % ${CYCLES / 20} === 0) samples.push(used())
    }
    const least = (some) => [0, 1].map((index) => Math.min(...some.map((sample) => sample[index])))
    const [before, after] = [least(samples.slice(4, 12)), least(samples.slice(12))]
    console.log(...after.map((bytes, index) => (bytes - before[index]) / 2 ** 20))`,
    { args: ['--expose-gc'], timeout: FILE_MS },
  )
  assert.equal(code, 0, output)
  const [heap, all] = output.split(' ').map(Number)
  assert.ok(heap < 2 && all < 32, `after ${CYCLES} cycles ${heap} MiB more of heap, ${all} MiB altogether`)
})

test('appending and reading objects allocates little, and handles no JSON text per record', async () => {
  // The young generation is large enough that no collection runs, so the heap grows by all that is allocated.
  const { code, output } = await runScript(
    server.url,
    `const client = await connect(url)
    const count = 20_000
    const objects = Array.from({ length: count }, (_, id) => ({ id, user: 'user-' + (id % 1000), price: id / 7 }))
    let calls = 0
    for (const [name, original] of [['parse', JSON.parse], ['stringify', JSON.stringify]]) {
      JSON[name] = (...given) => ((calls += 1), original(...given))
    }
    const bytesOf = async (work) => {
      gc()
      const before = process.memoryUsage().heapUsed
      await work()
      return Math.round((process.memoryUsage().heapUsed - before) / count)
    }
    const found = {}
    for (const stream of ['warm', 'counted']) {
      await client.createStream(stream)
      const producer = await client.producer(stream)
      found.append = await bytesOf(() => Promise.all(objects.map((each) => producer.append(each, { key: each.user }))))
      found.read = await bytesOf(async () => {
        for await (const batch of await client.streamReader(stream, { until: 'latest' })) {
          for (const record of batch) record.json()
        }
      })
    }
    await client.close()
    console.log(JSON.stringify({ ...found, calls }))`,
    { args: ['--expose-gc', '--min-semi-space-size=128', '--max-semi-space-size=128'] },
  )
  assert.equal(code, 0, output)
  const { append, read, calls } = JSON.parse(output)
  assert.ok(calls < 1_000, `${calls} calls of JSON for 40,000 records`)
  assert.ok(append < 750, `${append} bytes for an append`)
  assert.ok(read < 600, `${read} bytes for a read`)
})
