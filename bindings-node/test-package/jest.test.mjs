// Tests the package under Jest, which runs each file in its own context and waits for open handles.
import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import path from 'node:path'
import { test } from 'node:test'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'

import { HANG_MS } from '../test/deadlines.mjs'
import { startServer } from '../test/server.mjs'

const folder = path.join(path.dirname(fileURLToPath(import.meta.url)), 'jest')

test('Jest ends by itself although a client is open', async () => {
  const server = await startServer()
  try {
    const { stderr } = await promisify(execFile)(process.execPath, ['node_modules/jest/bin/jest.js'], {
      cwd: folder,
      env: { ...process.env, HSTREAM_URL: server.url },
      timeout: HANG_MS,
    })
    assert.match(stderr, /1 passed, 1 total/)
    assert.doesNotMatch(stderr, /did not exit/)
  } finally {
    await server.stop()
  }
})
