// Compiles the examples and runs them together against a server.
import assert from 'node:assert/strict'
import { execFileSync, spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { cpSync, mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { createRequire } from 'node:module'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { after, before, test } from 'node:test'
import { fileURLToPath } from 'node:url'

import { HANG_MS } from '../deadlines.mjs'
import { serverBinary, startServer } from '../server.mjs'

const examples = path.join(path.dirname(fileURLToPath(import.meta.url)), '..', '..', 'examples')
const folder = mkdtempSync(path.join(tmpdir(), 'hstreamdb-node-'))
const started = []
let server

/** A copy of the repository's order service, in a folder where its dependencies resolve. */
const orders = mkdtempSync(path.join(examples, 'orders-'))

before(async () => {
  for (const name of ['orders.mts', 'orders.test.mts']) {
    cpSync(path.join(examples, '..', '..', 'examples', 'node', name), path.join(orders, name))
  }
  const compiler = createRequire(import.meta.url).resolve('typescript/bin/tsc')
  execFileSync(process.execPath, [compiler, '-p', examples], { stdio: 'inherit' })
  server = await startServer()
})
after(async () => {
  for (const { child } of started) child.kill('SIGKILL')
  for (const made of [folder, orders]) rmSync(made, { recursive: true })
  await server?.stop()
})

/** Starts an example. `line` waits for a line that it writes. */
function start(name, ...args) {
  const child = spawn(process.execPath, [path.join(examples, `${name}.mjs`), ...args], {
    env: { ...process.env, HSTREAM_URL: server.url, PORT: '0' },
    stdio: ['ignore', 'pipe', 'inherit'],
    timeout: HANG_MS,
  })
  let output = ''
  child.stdout.setEncoding('utf8').on('data', (text) => (output += text))
  const ended = once(child, 'close')
  const example = {
    child,
    async line(pattern) {
      while (!pattern.test(output)) {
        assert.equal(child.exitCode, null, `${name} ended:\n${output}`)
        await Promise.race([once(child.stdout, 'data'), ended])
      }
      return pattern.exec(output)
    },
    async stop() {
      child.kill('SIGTERM')
      return (await ended)[0]
    },
    ended,
  }
  started.push(example)
  return example
}

test('a service writes events, a worker handles the events, and a replay reads only new ones', async () => {
  const service = start('service')
  const [, port] = await service.line(/listening on port (\d+)/)
  const post = async (customer, event) => {
    const answer = await fetch(`http://127.0.0.1:${port}/customers/${customer}/events`, {
      method: 'POST',
      headers: { 'content-type': 'application/json' },
      body: JSON.stringify(event),
    })
    return [answer.status, await answer.json()]
  }
  const [status, { id }] = await post('ada', { amount: 7 })
  assert.equal(status, 201)
  assert.match(id, /^\d+-\d+-\d+$/)
  assert.equal((await post('ada', [1]))[0], 400)

  const worker = start('worker')
  await worker.line(/^ada owes 7$/m)
  await post('bob', { amount: 8 })
  await worker.line(/^bob owes 8$/m)

  const position = path.join(folder, 'position')
  await start('replay', position).line(/^2 events since the last time$/m)
  await post('ada', { amount: 9 })
  const again = start('replay', position)
  await again.line(/^1 events since the last time$/m)
  assert.deepEqual(await again.ended, [0, null])

  assert.equal(await worker.stop(), 0)
  assert.equal(await service.stop(), 0)
})

test('the order service is short and passes its own test', () => {
  assert.ok(readFileSync(path.join(orders, 'orders.mts'), 'utf8').split('\n').length <= 60)
  const { status, stdout, stderr } = spawnSync(process.execPath, ['--test-reporter=tap', 'orders.test.mjs'], {
    cwd: orders,
    env: { ...process.env, NODE_TEST_CONTEXT: undefined, HSTREAM_SERVER_BINARY: serverBinary() },
    encoding: 'utf8',
    timeout: HANG_MS,
  })
  assert.equal(status, 0, stdout + stderr)
  assert.match(stdout, /^# pass 1$/m)
})
