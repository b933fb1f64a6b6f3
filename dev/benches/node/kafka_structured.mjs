// Appends and consumes objects as JSON text with the Kafka clients for Node, and prints the best result of each work.
// Arguments: folder with the packages of package.json, address, records. Each client's results go to stderr.
import { createRequire } from 'node:module'
import path from 'node:path'
import { pathToFileURL } from 'node:url'

import { ReceivedOrders, appendAll, withOrders } from './orders.mjs'
import { measure } from './work.mjs'

/** Records between two commits, as in `dev/benches/compare/peers/src/kafka.rs`. */
const COMMIT = 10_000
/** Limit for single appends with a client that sends a request for each call. */
const MAX_REQUESTS = 500

const [home, address, count] = process.argv.slice(2)
const require = createRequire(pathToFileURL(path.resolve(home, 'x.js')))

/** Opens a client with the API of KafkaJS. `wrap` adapts the options that the two packages share. */
async function openKafkaJs({ Kafka, logLevel }, topic, { wrap, producerOptions, sendOptions, consumerOptions, start }) {
  const kafka = new Kafka(wrap({ brokers: [address], logLevel: logLevel.NOTHING }))
  const [admin, producer] = [kafka.admin(), kafka.producer(producerOptions)]
  await Promise.all([admin.connect(), producer.connect()])
  await admin.createTopics({ topics: [{ topic, numPartitions: 1 }] })
  const send = (messages) => producer.send({ topic, messages, ...sendOptions })
  return {
    send,
    sendEach: (messages) => messages.map((message) => send([message])),
    async consume(received) {
      const consumer = kafka.consumer(consumerOptions)
      await consumer.connect()
      await consumer.subscribe({ topic, ...start.subscribe })
      let uncommitted = 0
      await new Promise((resolve, reject) => {
        const take = async ({ batch }) => {
          for (const message of batch.messages) received.add(JSON.parse(message.value.toString()))
          uncommitted += batch.messages.length
          if (uncommitted < COMMIT && !received.isComplete) return
          uncommitted = 0
          await consumer.commitOffsets([{ topic, partition: 0, offset: String(Number(batch.lastOffset()) + 1) }])
          if (received.isComplete) resolve()
        }
        consumer.run({ ...start.run, eachBatch: (given) => take(given).catch(reject) }).catch(reject)
      })
      return () => consumer.disconnect()
    },
    async close() {
      await admin.deleteTopics({ topics: [topic] })
      await Promise.all([admin.disconnect(), producer.disconnect()])
    },
  }
}

async function openPlatformatic({ Admin, Consumer, Producer }, topic) {
  const options = { clientId: 'bench', bootstrapBrokers: [address] }
  const admin = new Admin(options)
  await admin.createTopics({ topics: [topic], partitions: 1, replicas: 1 })
  const toBytes = (text) => (text === undefined ? undefined : Buffer.from(text))
  const producer = new Producer({ ...options, acks: -1, serializers: { key: toBytes, value: toBytes } })
  const addressed = ({ key, value }) => ({ topic, key, value })
  // The client batches single records only in a stream, which has no promise for each record.
  const stream = producer.asStream({ batchSize: 500, batchTime: 1, highWaterMark: 10_000 })
  const write = (message) => new Promise((resolve) => stream.write(addressed(message), resolve))
  return {
    send: (messages) => producer.send({ messages: messages.map(addressed) }),
    sendEach(messages) {
      for (const message of messages.slice(0, -1)) stream.write(addressed(message))
      return [write(messages.at(-1))]
    },
    flush: () => stream.close(),
    async consume(received) {
      const consumer = new Consumer({ ...options, groupId: topic, autocommit: false, maxWaitTime: 100 })
      const messages = await consumer.consume({ topics: [topic], mode: 'earliest' })
      let uncommitted = 0
      await new Promise((resolve, reject) => {
        messages.on('error', reject).on('data', (message) => {
          received.add(JSON.parse(message.value.toString()))
          if (received.isComplete) message.commit().then(resolve, reject)
          else if (++uncommitted % COMMIT === 0) message.commit().catch(reject)
        })
      })
      return () => consumer.close(true)
    },
    async close() {
      await admin.deleteTopics({ topics: [topic] })
      await Promise.all([admin.close(), producer.close()])
    },
  }
}

const CLIENTS = {
  '@platformatic/kafka': { open: openPlatformatic },
  '@confluentinc/kafka-javascript': {
    open: ({ KafkaJS }, topic) =>
      openKafkaJs(KafkaJS, topic, {
        wrap: (kafkaJS) => ({ kafkaJS }),
        producerOptions: { kafkaJS: { acks: -1 } },
        // By default the client returns 32 records at a time, and pauses for a second when its queue is full.
        consumerOptions: {
          kafkaJS: { groupId: topic, fromBeginning: true, autoCommit: false },
          'js.consumer.max.batch.size': -1,
          'fetch.queue.backoff.ms': 10,
        },
        start: {},
      }),
  },
  kafkajs: {
    maxSingles: MAX_REQUESTS,
    open: (module, topic) =>
      openKafkaJs(module, topic, {
        wrap: (options) => options,
        producerOptions: { createPartitioner: module.Partitioners.DefaultPartitioner },
        sendOptions: { acks: -1 },
        consumerOptions: { groupId: topic, maxWaitTimeInMs: 100 },
        start: { subscribe: { fromBeginning: true }, run: { autoCommit: false } },
      }),
  },
}
let topics = 0

/** Appends the orders to a new topic and consumes them. Returns both measurements. */
async function roundTrip(open, orders, append) {
  const client = await open(`node-structured-${Date.now()}-${++topics}`)
  const appended = await measure(orders.length, async () => {
    await appendAll(orders, (some) => append(client, some))
    await client.flush?.()
  })
  const received = new ReceivedOrders(orders.length)
  let stop
  const read = await measure(orders.length, async () => (stop = await client.consume(received)))
  received.check()
  await stop()
  await client.close()
  return [appended, read]
}

const batched = (client, some) => [client.send(some.map((order) => ({ value: JSON.stringify(order) })))]
const singly = (client, some) =>
  client.sendEach(some.map((order) => ({ key: order.user, value: JSON.stringify(order) })))

const best = {}
for (const [name, { open, maxSingles }] of Object.entries(CLIENTS)) {
  let module
  try {
    const loaded = await import(pathToFileURL(require.resolve(name)))
    module = loaded.default ?? loaded
  } catch (error) {
    console.error(`${name} is left out, because it cannot be loaded: ${error.message.split('\n')[0]}`)
    continue
  }
  const found = await withOrders(Number(count), async (orders) => {
    const [append, read] = await roundTrip((topic) => open(module, topic), orders, batched)
    const [single] = await roundTrip((topic) => open(module, topic), orders.slice(0, maxSingles), singly)
    return { append, append_single: single, read }
  })
  console.error(name, JSON.stringify(found))
  for (const [work, result] of Object.entries(found)) if (result[0] > (best[work]?.[0] ?? 0)) best[work] = result
}
if (best.append === undefined) throw new Error(`no Kafka client is installed in ${home}`)
console.log(JSON.stringify(best))
