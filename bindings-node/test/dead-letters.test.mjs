// Tests that only records that reached a handler count as delivery attempts.
import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'

import { HANG_MS } from './deadlines.mjs'
import { block, logged } from './observe.mjs'
import { client, firstRecords, queue, server } from './queue.mjs'

async function deadLetters(name) {
  const payloads = []
  for await (const batch of await client.streamReader(`${name}-dead`, { until: 'latest' })) {
    payloads.push(...batch.records.map(({ payload }) => payload.toString()))
  }
  return payloads
}

/** Prints the payloads that it handles. It is killed by `poison`, and stops after `last`. */
const WORKER = `
  import { writeSync } from 'node:fs'
  import { connect } from ${JSON.stringify(new URL('../dist/index.js', import.meta.url).href)}
  const [url, name, method] = process.argv.slice(1)
  const client = await connect(url)
  const consumer = await client.consumer(name)
  await consumer[method]((given) => {
    const payloads = (given.records ?? [given]).map(({ payload }) => payload.toString())
    if (payloads.includes('poison')) process.kill(process.pid, 'SIGKILL')
    writeSync(1, payloads.join(' ') + ' ')
    if (payloads.includes('last')) void client.close()
  })
`

for (const [method, maxDeliveries] of [
  ['runRecords', 1],
  ['run', 3],
]) {
  test(`${method}: a record that kills the process is the only dead letter`, async () => {
    const name = `killed-${method}`
    const healthy = [...Array.from({ length: 40 }, (_, index) => `${index}`), 'last']
    await queue(name, [...healthy.slice(0, 20), 'poison', ...healthy.slice(20)], {
      maxDeliveries,
      redeliverOnDisconnect: true,
    })
    let printed = ''
    for (let kills = 0; ; kills++) {
      assert.ok(kills <= maxDeliveries + 1, `it was killed ${kills} times`)
      const worker = spawn(process.execPath, ['--input-type=module', '-e', WORKER, server.url, name, method], {
        stdio: ['ignore', 'pipe', 'inherit'],
      })
      worker.stdout.on('data', (data) => (printed += data))
      const [code, signal] = await once(worker, 'close')
      if (code === 0) break
      assert.equal(signal, 'SIGKILL')
    }
    assert.deepEqual(await deadLetters(name), ['poison'])
    assert.deepEqual([...new Set(printed.trim().split(' '))], healthy)
  })
}

test('the record, the failure and the log tell the last attempt', async (t) => {
  const [lines, seen] = [logged(t), []]
  await client.createQueue('last', { maxDeliveries: 2, backoffBaseMs: 1 })
  await client.append('last', 'a')
  const consumer = await client.consumer('last')
  const run = consumer.runRecords((record) => Promise.reject(record.isLastAttempt), {
    retries: 1,
    retryBaseMs: 1,
    onFailure: ({ error, batch }) => void seen.push(`${error} ${batch.isLastAttempt}`),
  })
  await firstRecords('last-dead-letters', 1)
  await Promise.all([consumer.stop(), run])
  assert.deepEqual(seen, ['false false', 'false false', 'false false', 'true true'])
  assert.match(lines.join('\n'), /\(attempt 2, try 2\).*\n.*dead-letter stream/)
})

test('with stopWaitsForCalls, a call that outlasts the stop is acknowledged', async (t) => {
  logged(t)
  await queue('outlasting', ['a'], { maxDeliveries: 1 })
  const consumer = await client.consumer('outlasting')
  const handler = async () => {
    void consumer.stop({ timeoutMs: 20 })
    await sleep(200)
  }
  await consumer.runRecords(handler, { stopWaitsForCalls: true })
  await consumer.stop()
  assert.equal(Number((await client.subscriptionLag('outlasting')).records), 0)
  assert.deepEqual(await deadLetters('outlasting'), [])
})

test('a call that waits for the event loop reaches no handler after stop, and does not count', async () => {
  await queue('declined', ['a', 'b'], { maxDeliveries: 1 })
  const consumer = await client.consumer('declined')
  const handled = []
  await consumer.runRecords(({ payload }) => {
    handled.push(String(payload))
    // The next call must wait for the event loop, where the stop overtakes it.
    queueMicrotask(() => consumer.stop())
    block(10)
  })
  assert.deepEqual(handled, ['a'])
  const next = await client.consumer('declined')
  assert.equal((await next.nextBatch({ timeoutMs: HANG_MS })).records[0].payload.toString(), 'b')
  await next.stop()
})
