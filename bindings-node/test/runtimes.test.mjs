// Tests the package in Bun and Deno. Runs only with HSTREAM_TEST_ALL, because the two runtimes take 250 MB.
import assert from 'node:assert/strict'
import { execFile, execFileSync } from 'node:child_process'
import { existsSync } from 'node:fs'
import path from 'node:path'
import { before, test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'

import { serverBinary } from './server.mjs'

const cwd = path.join(path.dirname(fileURLToPath(import.meta.url)), 'runtimes')
const skip = process.env.HSTREAM_TEST_ALL ? false : 'HSTREAM_TEST_ALL is not set'

before(() => {
  // Their install scripts select the program for this platform.
  if (!skip) execFileSync('npm', ['ci', '--no-audit', '--no-fund', '--loglevel=error'], { cwd, stdio: 'inherit' })
})

for (const [runtime, ...args] of [
  ['bun', 'run', '--no-install'],
  ['deno', 'run', '--allow-all', '--no-lock'],
]) {
  test(`${runtime} starts a server, appends, consumes, stops on SIGTERM and exits`, { skip }, async () => {
    const env = { ...process.env, HSTREAM_SERVER_BINARY: serverBinary(), NO_COLOR: '1' }
    const options = { cwd, env: { ...env, DO_NOT_TRACK: '1', DENO_NO_UPDATE_CHECK: '1' }, timeout: 60_000 }
    const program = path.join(cwd, 'node_modules', '.bin', runtime)
    const { stdout, stderr } = await promisify(execFile)(program, [...args, 'program.mjs'], options)
    assert.match(stderr, /hstreamdb error: the handler .*Error: on purpose\n +at /)
    const [, pid] = /^left (\d+)\n$/.exec(stdout)
    for (const deadline = Date.now() + 20_000; existsSync(`/proc/${pid}`); await sleep(5)) {
      assert.ok(Date.now() < deadline, 'the server outlives the process')
    }
  })
}
