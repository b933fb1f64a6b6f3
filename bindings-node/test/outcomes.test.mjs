// Tests that no outcome is lost: of a delivery, of an unchecked append, and of a handler that did not finish.
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { test } from 'node:test'

import { HANG_MS, NEVER_MS } from './deadlines.mjs'
import { client, queue, rejected, server } from './queue.mjs'
import { runScript, startScript } from './script.mjs'

const timeoutMs = HANG_MS

/** Returns the payloads and the delivery count of the next batch of a subscription. */
async function nextDelivery(name) {
  const consumer = await client.consumer(name)
  const { records, deliveryCount } = await consumer.nextBatch({ timeoutMs })
  await consumer.stop()
  return [records.map(({ payload }) => String(payload)), deliveryCount]
}

test('the acknowledgement of a batch skips its rejected and nacked records', async () => {
  await queue('first')
  const consumer = await client.consumer('first')
  for (let round = 0; round < 50; round += 1) {
    await client.appendMany('first', ['good', 'bad', 'later'])
    const batch = await consumer.nextBatch({ timeoutMs })
    batch.records[1].reject('bad')
    batch.records[2].nack(0)
    if (round % 2 === 0) batch.ack()
    else consumer.ack(batch.records)
    const again = await consumer.nextBatch({ timeoutMs })
    assert.deepEqual([again.length, String(again.records[0].payload), again.deliveryCount], [1, 'later', 2])
    again.ack()
  }
  await consumer.stop()
  assert.deepEqual(await rejected('first', 50), Array(50).fill(['bad', 'bad']))
})

for (const onError of ['reject', 'stop']) {
  test(`SIGTERM returns the record in progress with onError ${onError}`, async () => {
    const name = `signal-${onError}`
    await queue(name, ['a'], { maxDeliveries: 1 })
    const { child, ended } = startScript(
      server.url,
      `const { setTimeout: sleep } = require('node:timers/promises')
      const client = await connect(url)
      const consumer = await client.consumer('${name}')
      consumer.stopOnSignal({ timeoutMs: ${NEVER_MS} })
      const handle = (_, { signal }) => (console.log('started'), sleep(${NEVER_MS}, null, { signal }))
      await consumer.runRecords(handle, { onError: '${onError}' })
      await client.close()`,
    )
    await once(child.stdout, 'data')
    child.kill('SIGTERM')
    assert.deepEqual(await ended, { code: 0, signal: null, output: 'started\n' })
    assert.deepEqual(await nextDelivery(name), [['a'], 1])
  })
}

test('a handler that follows the signal of its run returns the record', async () => {
  await queue('aborted', ['a'], { maxDeliveries: 1 })
  for (let round = 0; round < 10; round += 1) {
    const consumer = await client.consumer('aborted')
    const failures = []
    consumer.on('failure', (failure) => failures.push(failure))
    const run = new AbortController()
    const handle = async () => (run.abort(), run.signal.throwIfAborted())
    await assert.rejects(consumer.runRecords(handle, { onError: 'reject', signal: run.signal }))
    await consumer.stop()
    assert.deepEqual(failures, [])
  }
  assert.deepEqual(await nextDelivery('aborted'), [['a'], 1])
})

test('a handler that can never run is refused before it gets a record', async () => {
  await queue('unusable', ['a'], { maxDeliveries: 1 })
  const consumer = await client.consumer('unusable')
  for (const handler of [function* () {}, async function* () {}, function* () {}.bind(null), class {}, 7]) {
    await assert.rejects(consumer.runRecords(handler, { onError: 'reject' }), { name: 'InvalidArgumentError' })
  }
  await consumer.stop()
  assert.deepEqual(await nextDelivery('unusable'), [['a'], 1])
})

test('a wrapped generator stops the consumer and keeps the record', async () => {
  await queue('wrapped', ['a'])
  const consumer = await client.consumer('wrapped')
  consumer.on('failure', () => undefined)
  const generator = function* () {}
  await assert.rejects(
    consumer.runRecords(() => generator(), { onError: 'acknowledge' }),
    /generator/,
  )
  await consumer.stop()
  assert.deepEqual(await nextDelivery('wrapped'), [['a'], 2])
})

test('a program cannot exit quietly after an unchecked append has failed', async () => {
  await queue('unchecked')
  const opened = `const producer = await (await connect(url)).producer('unchecked')`
  const closed = await runScript(
    server.url,
    `${opened}; void producer.append(Buffer.alloc(2_000_000)); await producer.close(); process.exit(0)`,
  )
  assert.equal(closed.code, 1)
  assert.match(closed.output, /InvalidArgumentError/)
  const pending = await runScript(server.url, `${opened}; void producer.append('a'); process.exit(0)`)
  assert.match(pending.output, /appends to stream "unchecked" are pending/)
})
