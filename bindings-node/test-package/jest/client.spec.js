// Run by ../jest.test.mjs. The client is left open on purpose.
const { NotFoundError, connect } = require('../../dist/index.js')

test('a client works inside of Jest', async () => {
  const client = await connect(process.env.HSTREAM_URL)
  await client.createStream('jest')
  const id = await client.append('jest', { n: 1 })
  const reader = await client.streamReader('jest')
  const [record] = (await reader.nextBatch()).records
  expect(record.id).toEqual(id)
  expect(record.json()).toEqual({ n: 1 })
  expect(await client.listShards('jest')).toEqual([expect.objectContaining({ id: id.shardId })])
  await expect(client.getStream('missing')).rejects.toThrow(NotFoundError)
})
