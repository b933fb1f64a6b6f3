// Runs the workload with Kafka's Node client. Arguments: folder with its package, address, records, size.
import { createRequire } from 'node:module'
import path from 'node:path'
import { pathToFileURL } from 'node:url'

import { CALL, Received, Window, measure, payloads } from './work.mjs'

/** Records between two commits, as in `dev/benches/compare/peers/src/kafka.rs`. */
const COMMIT = 10_000

const [home, address, ...numbers] = process.argv.slice(2)
const [count, size] = numbers.map(Number)
const { Kafka, logLevel } = createRequire(pathToFileURL(path.join(home, 'x.js')))(
  '@confluentinc/kafka-javascript',
).KafkaJS
const records = payloads(count, size)
const kafka = new Kafka({ kafkaJS: { brokers: [address], logLevel: logLevel.ERROR } })
const topic = `node-${Date.now()}`
const admin = kafka.admin()
await admin.connect()
await admin.createTopics({ topics: [{ topic, numPartitions: 1 }] })
await admin.disconnect()

const append = await measure(count, async () => {
  const producer = kafka.producer({ kafkaJS: { acks: -1 } })
  await producer.connect()
  const window = new Window()
  for (let start = 0; start < count; start += CALL) {
    const messages = records(start, start + CALL).map((value) => ({ value }))
    await window.add([producer.send({ topic, messages })])
  }
  await window.end()
  await producer.disconnect()
})

const received = new Received(count, size)
const consume = await measure(count, async () => {
  // By default the client returns 32 records at a time.
  const consumer = kafka.consumer({
    kafkaJS: { groupId: topic, fromBeginning: true, autoCommit: false },
    'js.consumer.max.batch.size': -1,
  })
  await consumer.connect()
  await consumer.subscribe({ topic })
  const commit = (last) => consumer.commitOffsets([{ topic, partition: 0, offset: String(last + 1) }])
  let uncommitted = 0
  await new Promise((resolve, reject) => {
    const take = async ({ batch }) => {
      for (const message of batch.messages) received.add(message.value)
      uncommitted += batch.messages.length
      if (uncommitted < COMMIT && !received.isComplete) return
      uncommitted = 0
      await commit(Number(batch.lastOffset()))
      if (received.isComplete) resolve()
    }
    // The client would otherwise retry a failed batch handler forever.
    consumer.run({ eachBatch: (given) => take(given).catch(reject) }).catch(reject)
  })
  await consumer.disconnect()
})
received.check()
console.log(JSON.stringify({ append, consume }))
