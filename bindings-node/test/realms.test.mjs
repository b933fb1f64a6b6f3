// Tests the package in a separate context, as Jest runs it. Built-in classes such as Error then differ from those of
// the native module and of outside values.
import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import path from 'node:path'
import { after, before, test } from 'node:test'
import vm from 'node:vm'

import { startServer } from './server.mjs'

const require = createRequire(import.meta.url)
const entry = new URL('../dist/index.js', import.meta.url).pathname
// The context has its own Error, Date, Uint8Array and Object.
const outside = { AbortSignal, Buffer, clearTimeout, console, process, setTimeout }

/** A context with our modules loaded inside, and its `run`. */
function context() {
  const inside = vm.createContext({ ...outside })
  const loaded = new Map()
  const load = (file) => {
    if (!loaded.has(file)) {
      const module = { exports: {} }
      loaded.set(file, module)
      const from = (name) => (/^\..*\.js$/.test(name) ? load(path.resolve(path.dirname(file), name)) : require(name))
      const names = ['exports', 'require', 'module', '__filename', '__dirname']
      const run = vm.compileFunction(readFileSync(file, 'utf8'), names, { parsingContext: inside, filename: file })
      run(module.exports, from, module, file, path.dirname(file))
    }
    return loaded.get(file).exports
  }
  inside.hstreamdb = load(entry)
  return { hstreamdb: inside.hstreamdb, run: (source) => vm.runInContext(source, inside) }
}

let server
let client
const { hstreamdb, run } = context()

before(async () => {
  server = await startServer()
  client = await hstreamdb.connect(server.url)
})
after(async () => {
  await client?.close()
  await server?.stop()
})

test('the context has classes of its own', () => {
  for (const name of ['Error', 'Date', 'Uint8Array', 'Object']) assert.notEqual(run(name), globalThis[name], name)
})

test('native errors are instances of the class of their kind', async () => {
  const missing = await client.getStream('missing').then(assert.fail, (error) => error)
  assert.ok(missing instanceof hstreamdb.NotFoundError)
  assert.ok(missing instanceof run('Error'))
  assert.equal(missing.kind, 'not_found')
  assert.match(missing.message, /^get stream "missing"/)
  // A synchronous exception, caused by a wrong type.
  const wrong = await client.getStream(7).then(assert.fail, (error) => error)
  assert.ok(wrong instanceof hstreamdb.InvalidArgumentError, String(wrong))
  const many = await client.createStream('realm-errors').then(() => client.producer('realm-errors'))
  const partly = await many.appendMany(['small', 'x'.repeat(2 << 20)]).then(assert.fail, (error) => error)
  assert.ok(partly instanceof hstreamdb.InvalidArgumentError)
  assert.equal(partly.ids.length, 2)
  assert.equal(partly.ids[1], null)
})

test('bytes, times, objects and ids of both contexts are accepted', async () => {
  const here = { bytes: Uint8Array.of(1, 2), plain: { n: 1 }, attributes: { unit: 'm' }, epoch: new Date(0) }
  const there = run("({ bytes: Uint8Array.of(1, 2), plain: { n: 1 }, attributes: { unit: 'm' }, epoch: new Date(0) })")
  await client.createStream('realms')
  const producer = await client.producer('realms')
  for (const { bytes, plain, attributes } of [here, there]) {
    await producer.append(bytes, { attributes })
    await producer.append(plain)
  }
  for (const { epoch } of [here, there]) {
    const [shard] = await client.listShards('realms')
    const reader = await client.shardReader('realms', shard.id, { from: epoch, until: 'latest' })
    const records = []
    for await (const batch of reader) records.push(...batch)
    assert.deepEqual(
      records.map(({ type, payload }) => (type === 'raw' ? [...payload] : type)),
      [[1, 2], 'hrecord', [1, 2], 'hrecord'],
    )
    assert.equal(JSON.stringify(records[2].attributes), '[["unit","m"]]')
  }
  for (const { epoch } of [here, there]) await client.trimStream('realms', epoch)
  // An object of names and values, for the headers of a call.
  const other = await hstreamdb.connect(server.url, { metadata: run("({ 'x-team': 'blue' })") })
  await other.close()
  await assert.rejects(hstreamdb.connect(server.url, { metadata: run("({ 'x team': 'blue' })") }), /x team/)
})

test('ids from another copy of the package are accepted', async () => {
  const { RecordId } = context().hstreamdb
  await client.createStream('copies')
  await client.createSubscription('copies', 'copies')
  const producer = await client.producer('copies')
  const id = RecordId.parse(String(await producer.append('x')))
  const consumer = await client.consumer('copies')
  await consumer.nextBatch()
  consumer.ack(id)
  consumer.ack([id])
  await consumer.stop()
  const { checkpoints } = await client.getSubscription('copies')
  assert.equal(checkpoints.get(id.shardId), id.batchId)
})
