// Runs the programs in the documentation, each in its own process.
import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { after, before, test } from 'node:test'
import { text } from 'node:stream/consumers'
import { fileURLToPath } from 'node:url'

import { HANG_MS } from './deadlines.mjs'
import { startServer } from './server.mjs'

const here = fileURLToPath(new URL('..', import.meta.url))
let server

before(async () => {
  server = await startServer()
})
after(() => server?.stop())

/** Runs the first program of a page and returns its output. */
async function run(page) {
  const [, program] = /^```js\n(.*?)^```/ms.exec(readFileSync(new URL(page, import.meta.url), 'utf8'))
  const source = program.replace('hstream://127.0.0.1:6570', server.url)
  const child = spawn(process.execPath, ['--input-type=module', '-e', source], {
    cwd: here,
    stdio: ['ignore', 'pipe', 'inherit'],
    timeout: HANG_MS,
  })
  return text(child.stdout)
}

test('the quick start runs, also a second time', async () => {
  const expected = /^stored as \d+-\d+-0\nreceived customer-7 \{ count: 2, item: 'apples' \}\n$/
  assert.match(await run('../../docs/getting-started/node.md'), expected)
  assert.match(await run('../../docs/getting-started/node.md'), expected)
})

test('the first steps of the README run', async () => {
  assert.match(await run('../README.md'), /^\d+-\d+-0 customer-7 \{ km: 12 \}\n$/)
})
