// Tests the client: management calls, callbacks, events, and deadlines on the wire.
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { createServer } from 'node:net'
import { after, before, test } from 'node:test'

import { HStreamError, connect } from '../dist/index.js'
import * as testing from '../dist/testing.js'
import { NEVER_MS } from './deadlines.mjs'
import { until } from './observe.mjs'
import { serverBinary, startServer } from './server.mjs'

/** Only the limits of a call end it. */
const PATIENT = {
  connectTimeoutMs: NEVER_MS,
  requestTimeoutMs: NEVER_MS,
  totalTimeoutMs: NEVER_MS,
  silenceTimeoutMs: 0,
}

let server
let client

before(async () => {
  server = await startServer()
  client = await connect(server.url)
})
after(async () => {
  await client?.close()
  await server?.stop()
})

test('answers have the types that their declarations say', async () => {
  const created = await client.createStream('typed', { shardCount: 2 })
  assert.equal(typeof created.createdMs, 'number')
  assert.deepEqual({ ...created, createdMs: 0 }, {
    name: 'typed', replicationFactor: 1, backlogDurationSecs: 0, shardCount: 2, createdMs: 0,
  }) // prettier-ignore
  const [first, second] = await client.listShards('typed')
  assert.deepEqual([typeof first.id, first.start, second.end, first.active], ['bigint', 0n, (1n << 128n) - 1n, true])
  assert.equal(await client.deleteStream('typed'), undefined)
  const { nodes, protocolVersion } = await client.describeCluster()
  assert.equal(nodes[0].state, 'running')
  assert.match(protocolVersion, /^\d/)
  assert.deepEqual(client.nodes, nodes)
  assert.deepEqual(await client.lookupKey('x'), nodes[0])
  const { address: node } = nodes[0]
  await client.createStream('counted')
  await client.append('counted', 'x')
  const { totals, failures } = await client.getStatsAllNodes(['stream.append_in_records'])
  assert.equal(totals.get('stream.append_in_records').get('counted'), 1)
  assert.deepEqual(failures, [])
  const rates = await client.streamTimeSeries(node, 'append_in_records', 'counted', [60])
  assert.ok(rates === undefined || (rates.length === 1 && rates[0] >= 0))
  assert.match(await client.adminCommand('server stats stream_counter append_total'), /counted/)
})

test('getStats rejects with an UnavailableError that names the unreachable node', async (t) => {
  const gone = await startServer()
  await gone.stop()
  const node = gone.url.slice('hstream://'.length)
  const single = await connect(server.url, { retryMaxAttempts: 1 })
  t.after(() => single.close())
  await assert.rejects(single.getStats(node, ['stream.append_in_records']), (error) => {
    assert.ok(error instanceof HStreamError)
    assert.deepEqual([error.name, error.node, error.mayHaveBeenApplied], ['UnavailableError', node, false])
    return true
  })
})

test('arguments are refused with their names', async () => {
  const refused = [
    [() => client.getStream(), /name: it is missing/],
    [() => client.getStream('x', 'y'), /options are an object, not string/],
    [() => client.deleteStream('x', { forced: true }), /takes no argument/],
    [() => client.createStream('x', { shardCount: Number.NaN }), /shardCount/],
    [() => client.createStream('x', { shardCount: () => 1 }), /"shardCount": a function is not a valid option value/],
    [() => client.lookupResource('table', 'x'), /one of stream, subscription/],
    [() => client.listShards('x', { timeoutMs: 'soon' }), /timeoutMs is a number/],
    [() => client.listShards('x', { timeoutMs: -1 }), /timeoutMs: -1/],
    [() => connect(server.url, { tokenProvider: 'token' }), /tokenProvider is a function, not string/],
  ]
  for (const [call, message] of refused) await assert.rejects(call, { name: 'InvalidArgumentError', message })
})

test('sharing one signal among many calls and consumers emits no leak warning', async () => {
  await client.createStream('signalled')
  await client.createSubscription('signalled', 'signalled')
  const warnings = []
  const warn = (warning) => warnings.push(warning.message)
  process.on('warning', warn)
  const abort = new AbortController()
  const { signal } = abort
  const consumers = await Promise.all(Array.from({ length: 12 }, () => client.consumer('signalled', { signal })))
  const producer = await client.producer('signalled')
  const appended = Promise.all(Array.from({ length: 12 }, () => producer.append('x', { signal })))
  await Promise.all([appended, ...Array.from({ length: 12 }, () => client.listStreams({ signal }))])
  const waiting = Array.from({ length: 12 }, () =>
    client.consumer('signalled').then((one) => one.nextBatch({ signal })),
  )
  // Warnings are emitted on a later turn of the event loop.
  await new Promise(setImmediate)
  abort.abort()
  await Promise.allSettled(waiting)
  // Wait until the abort has closed every consumer.
  await until(() => consumers.every(({ state }) => state === 'closed'))
  process.off('warning', warn)
  assert.deepEqual(warnings, [])
})

test('call results support JSON.stringify and structuredClone', async () => {
  await client.createStream('told')
  await client.createSubscription('told', 'told')
  const [shard] = await client.listShards('told')
  const texts = Object.entries(shard).map(([name, value]) => [name, name === 'active' ? value : String(value)])
  assert.deepEqual(JSON.parse(JSON.stringify([shard])), [Object.fromEntries(texts)])
  const id = await client.append('told', 'x')
  for await (const batch of await client.consumer('told')) {
    assert.deepEqual(JSON.parse(JSON.stringify(batch)).records[0].id, String(id))
    batch.ack()
    break
  }
  const details = await client.getSubscription('told')
  assert.deepEqual(JSON.parse(JSON.stringify(details)).checkpoints, { [shard.id]: String(id.batchId) })
  assert.deepEqual(structuredClone([shard, details]), [shard, details])
  assert.deepEqual(Object.keys(details.checkpoints), [])
})

test('a signal and a timeout end a call on the wire', async () => {
  const patient = await connect(server.url, PATIENT)
  // Accepts connections and never responds.
  const sockets = new Set()
  const silent = createServer((socket) => sockets.add(socket.on('error', () => undefined)))
  await new Promise((resolve) => silent.listen(0, '127.0.0.1', resolve))
  try {
    const deaf = `127.0.0.1:${silent.address().port}`
    await assert.rejects(patient.getStats(deaf, ['stream.append_in_records'], { timeoutMs: 200 }), (error) => {
      assert.ok(['timeout', 'unavailable'].includes(error.kind), error.message)
      return true
    })
    const call = patient.getStats(deaf, ['stream.append_in_records'], { signal: AbortSignal.timeout(200) })
    await assert.rejects(call, (error) => {
      assert.deepEqual([error.kind, error.cause.name], ['cancelled', 'TimeoutError'])
      return true
    })
    await assert.rejects(client.listStreams({ signal: AbortSignal.abort() }), { mayHaveBeenApplied: false })
  } finally {
    for (const socket of sockets) socket.destroy()
    silent.close()
    await patient.close()
  }
})

test('an aborted or timed-out call sets mayHaveBeenApplied only for writes', async () => {
  const frozen = await testing.startServer({ binary: serverBinary() })
  try {
    const patient = await connect(frozen.url, PATIENT)
    await patient.createStream('s')
    await patient.createSubscription('s', 's')
    const [shard] = await patient.listShards('s')
    await frozen.pause()
    const calls = {
      reads: (limits) => patient.listStreams(limits),
      'opens a producer': (limits) => patient.producer('s', limits),
      'joins a subscription': (limits) => patient.consumer('s', limits),
      'opens a reader': ({ signal }) => signal && patient.streamReader('s', { signal }),
      'opens a polled reader': ({ signal }) => signal && patient.polledReader('s', shard.id, { signal }),
      creates: (limits) => patient.createStream('t', limits),
    }
    const ended = Object.entries(calls).flatMap(([name, call]) =>
      [{ timeoutMs: 300 }, { signal: AbortSignal.timeout(300) }].map(async (limits) => {
        const error = await Promise.resolve(call(limits)).catch((error) => error)
        if (error !== undefined) return [name, error.mayHaveBeenApplied]
      }),
    )
    const told = new Set((await Promise.all(ended)).filter(Boolean).map(String))
    assert.deepEqual([...told], Object.keys(calls).map((name) => `${name},${name === 'creates'}`)) // prettier-ignore
    await patient.close({ timeoutMs: 100 }).catch(() => undefined)
  } finally {
    await frozen.stop()
  }
})

test('the stack of an error leads to the line that waits for the call', async () => {
  const describeMissing = async () => await client.getStream('missing')
  const { stack } = await describeMissing().catch((error) => error)
  assert.match(stack, /at async describeMissing .*client\.test\.mjs/)
})

test('tokens come from a function, again when the server refuses one', async () => {
  const guarded = await startServer('--token', 'good')
  try {
    const given = ['stale', { token: 'good', validForMs: NEVER_MS }]
    const tokenProvider = async () => given.shift() ?? 'good'
    const allowed = await connect(guarded.url, { tokenProvider })
    assert.deepEqual(await allowed.listStreams(), [])
    assert.deepEqual(given, [])
    await allowed.close()
    const thrown = new Error('the vault is closed')
    const isTold = (error) => {
      assert.equal(error.name, 'UnauthenticatedError')
      assert.match(error.message, /the vault is closed/)
      assert.equal(error.cause, thrown)
      return true
    }
    await assert.rejects(connect(guarded.url, { tokenProvider: () => Promise.reject(thrown) }), isTold)
    // On a connected client, a single call fails for the same reason.
    let isOpen = true
    const brief = await connect(guarded.url, {
      tokenProvider: () => {
        if (!isOpen) throw thrown
        return { token: 'good', validForMs: 1 }
      },
    })
    isOpen = false
    const callUntilOneFails = async () => {
      // The previous token may stay valid briefly.
      for (;;) await brief.listStreams()
    }
    await assert.rejects(callUntilOneFails(), isTold)
    await brief.close()
    await assert.rejects(connect(guarded.url, { tokenProvider: () => 7 }), /tokenProvider must return a string/)
  } finally {
    await guarded.stop()
  }
})

test('names are resolved by a function', async () => {
  const { port } = new URL(server.url)
  const asked = []
  const nameResolver = (host) => {
    asked.push(host)
    return ['127.0.0.1']
  }
  const named = await connect(`hstream://nowhere.invalid:${port}`, { nameResolver })
  assert.equal(await named.echo('there'), 'there')
  assert.ok(asked.includes('nowhere.invalid'))
  await named.close()
  const wrong = connect(`hstream://nowhere.invalid:${port}`, { nameResolver: () => ['here'] })
  const refused = assert.rejects(wrong, /"here", which is not an IP address/)
  const thrown = new Error('no such book')
  const failing = () => Promise.reject(thrown)
  await assert.rejects(connect(`hstream://nowhere.invalid:${port}`, { nameResolver: failing }), (error) => {
    assert.match(error.message, /no such book/)
    assert.equal(error.cause, thrown)
    return true
  })
  await refused
})

test('a client emits connection events and counts its calls', async () => {
  const other = await connect(server.url)
  const closed = once(other, 'closed')
  const connected = once(other, 'connected')
  await other.reconnect()
  await other.echo('x')
  const [{ address, connections }] = await connected
  assert.match(address, /^127\.0\.0\.1:\d+$/)
  assert.ok(connections >= 1)
  const { calls, call_duration_count: ended } = other.metrics()
  assert.ok(calls > 0 && ended > 0, `${calls} calls, ${ended} ended`)
  assert.equal(other.isClosed, false)
  await other.close()
  assert.deepEqual(await closed, [{}])
  assert.equal(other.isClosed, true)
})
