// Tests the servers that `hstreamdb/testing` starts.
import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, readFileSync } from 'node:fs'
import path from 'node:path'
import { createInterface } from 'node:readline'
import { test } from 'node:test'
import { fileURLToPath } from 'node:url'

import { connect } from '../dist/index.mjs'
import { startServer } from '../dist/testing.js'
import { HANG_MS } from './deadlines.mjs'
import { until } from './observe.mjs'
import { serverBinary } from './server.mjs'

const here = path.dirname(fileURLToPath(import.meta.url))
const binary = serverBinary()

/** Runs a program until it exits and returns its output. */
async function run(program) {
  const child = spawn(process.execPath, ['--input-type=module', '--eval', program], {
    // In this folder the package name resolves to the package itself.
    cwd: path.join(here, '..'),
    env: { ...process.env, HSTREAM_SERVER_BINARY: binary },
    stdio: ['ignore', 'pipe', 'inherit'],
  })
  return { child, lines: createInterface({ input: child.stdout })[Symbol.asyncIterator]() }
}

test('a server keeps port and data while it is killed, paused and started again', async () => {
  const server = await startServer({ binary, args: ['--max-record-size', '4096', '--postgres-port', '0'] })
  const { url, pid, postgresUrl } = server
  assert.match(postgresUrl, /^postgresql:/)
  const client = await connect(url, { requestTimeoutMs: HANG_MS })
  await client.createStream('kept')
  await server.kill()
  await assert.rejects(server.pause(), /restart it first/)
  await server.restart()
  assert.equal(server.url, url)
  assert.equal(server.postgresUrl, postgresUrl)
  assert.notEqual(server.pid, pid)
  await server.pause()
  await assert.rejects(client.getStream('kept', { timeoutMs: 200 }), { kind: 'timeout' })
  await server.resume()
  assert.equal((await client.getStream('kept')).name, 'kept')
  assert.match(server.log, /Cluster is ready!/)
  await client.close()
  await server.stop()
  await server.stop()
  assert.equal(existsSync(server.dataDir), false)
  await assert.rejects(server.kill(), /it was stopped/)
})

test('a start failure reports its cause', async () => {
  await assert.rejects(startServer({ binary, args: ['--bogus'] }), /unexpected argument '--bogus'/)
  await assert.rejects(startServer({ binary, dataDir: '/dev/null' }), /ended before it served[^]*\/dev\/null/)
  await assert.rejects(startServer({ binary: '/nowhere' }), /cannot start \/nowhere: .*HSTREAM_SERVER_BINARY/)
})

test('the program of the documentation runs', async () => {
  const page = readFileSync(path.join(here, '..', '..', 'docs', 'reference', 'clients', 'testing.md'), 'utf8')
  const [, program] = /^```js\n([^]*?)^```/m.exec(page)
  const { lines } = await run(program)
  assert.equal((await lines.next()).value, "[ 'orders' ]")
})

test('a server that was not stopped keeps no process running and ends with it', async () => {
  const { child, lines } = await run(`
    import { startServer } from 'hstreamdb/testing'
    const server = await startServer()
    console.log(server.pid)`)
  const exited = once(child, 'exit')
  const pid = Number((await lines.next()).value)
  assert.deepEqual(await exited, [0, null])
  await until(() => !existsSync(`/proc/${pid}`))
})
