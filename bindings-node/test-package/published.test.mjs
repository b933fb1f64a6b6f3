// Tests the release library, which `install.sh test-all` builds.
import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { test } from 'node:test'
import { fileURLToPath } from 'node:url'

import { transformSync } from 'esbuild'

import { startServer } from '../test/server.mjs'
import { createProject } from './project.mjs'

const library = fileURLToPath(new URL('../npm/linux-x64-gnu/hstreamdb.node', import.meta.url))

test('the published library needs glibc 2.17 and no other library', () => {
  const objdump = (option) => execFileSync('objdump', [option, library], { encoding: 'utf8', maxBuffer: 64 << 20 })
  const versions = [...objdump('-T').matchAll(/\(GLIBC_2\.(\d+)/g)].map(([, minor]) => Number(minor))
  assert.ok(versions.length > 0)
  assert.ok(Math.max(...versions) <= 17, `it needs glibc 2.${Math.max(...versions)}`)
  const needed = [...objdump('-p').matchAll(/NEEDED\s+(\S+)/g)].map(([, name]) => name)
  assert.deepEqual(
    needed.filter((name) => !/^(ld-linux-x86-64|lib(c|dl|m|pthread|rt))\.so/.test(name)),
    [],
  )
})

test('a program appends and reads with the published library', async () => {
  const server = await startServer()
  const project = await createProject(library)
  try {
    const program = readFileSync(new URL('program.ts', import.meta.url), 'utf8')
    project.write({ 'app.mjs': transformSync(program, { loader: 'ts' }).code })
    assert.equal(await project.node('app.mjs', server.url, 'published'), 'true written to published\n')
  } finally {
    project.remove()
    await server.stop()
  }
})
