// A user program that appends a record and reads it. It is compiled and run as an ES module and as CommonJS.
import { connect, type HStreamClient, type ReceivedRecord } from 'hstreamdb'

async function firstRecord(client: HStreamClient, stream: string): Promise<ReceivedRecord | undefined> {
  for await (const batch of await client.singleShardReader(stream, { from: 'earliest' })) return batch.records[0]
  return undefined
}

async function main(url: string, stream: string): Promise<void> {
  const client = await connect(url)
  await client.createStream(stream)
  const producer = await client.producer(stream)
  const id = await producer.append(`written to ${stream}`, { key: 'k' })
  await producer.close()
  const record = await firstRecord(client, stream)
  console.log(String(record?.id) === String(id), record?.payload.toString())
  await client.close()
}

void main(process.argv[2] ?? '', process.argv[3] ?? '')
