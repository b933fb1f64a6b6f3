// Tests the package under Jest, which runs each file in its own context and waits for open handles.
import assert from 'node:assert/strict'
import { execFile, execFileSync } from 'node:child_process'
import path from 'node:path'
import { test } from 'node:test'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'

import { startServer } from './server.mjs'

const folder = path.join(path.dirname(fileURLToPath(import.meta.url)), 'jest')
const skip = process.env.HSTREAM_TEST_ALL ? false : 'HSTREAM_TEST_ALL is not set'

test('Jest ends by itself although a client is open', { skip }, async () => {
  execFileSync('npm', ['ci', '--no-audit', '--no-fund', '--loglevel=error'], { cwd: folder, stdio: 'inherit' })
  const server = await startServer()
  try {
    const { stderr } = await promisify(execFile)(process.execPath, ['node_modules/jest/bin/jest.js'], {
      cwd: folder,
      env: { ...process.env, HSTREAM_URL: server.url },
      timeout: 60_000,
    })
    assert.match(stderr, /1 passed, 1 total/)
    assert.doesNotMatch(stderr, /did not exit/)
  } finally {
    await server.stop()
  }
})
