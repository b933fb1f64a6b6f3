// Tests the package in Bun and Deno.
import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { existsSync } from 'node:fs'
import path from 'node:path'
import { test } from 'node:test'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'

import { HANG_MS } from '../test/deadlines.mjs'
import { until } from '../test/observe.mjs'
import { serverBinary } from '../test/server.mjs'

const cwd = path.join(path.dirname(fileURLToPath(import.meta.url)), 'runtimes')

for (const [runtime, ...args] of [
  ['bun', 'run', '--no-install'],
  ['deno', 'run', '--allow-all', '--no-lock'],
]) {
  test(`${runtime} starts a server, appends, consumes, stops on SIGTERM and exits`, async () => {
    const env = { ...process.env, HSTREAM_SERVER_BINARY: serverBinary(), NO_COLOR: '1' }
    const options = { cwd, env: { ...env, DO_NOT_TRACK: '1', DENO_NO_UPDATE_CHECK: '1' }, timeout: HANG_MS }
    const program = path.join(cwd, 'node_modules', '.bin', runtime)
    const { stdout, stderr } = await promisify(execFile)(program, [...args, 'program.mjs'], options)
    assert.match(stderr, /hstreamdb error: the handler .*Error: on purpose\n +at /)
    const [, pid] = /^left (\d+)\n$/.exec(stdout)
    await until(() => !existsSync(`/proc/${pid}`))
  })
}
