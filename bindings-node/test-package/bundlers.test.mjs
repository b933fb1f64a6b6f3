// Tests programs bundled by webpack and Next.js with the options in the manual.
import assert from 'node:assert/strict'
import { execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { cpSync, existsSync, readFileSync } from 'node:fs'
import path from 'node:path'
import { createInterface } from 'node:readline'
import { after, before, test } from 'node:test'
import { fileURLToPath } from 'node:url'

import { transformSync } from 'esbuild'

import { startServer } from '../test/server.mjs'
import { createProject } from './project.mjs'

const here = path.dirname(fileURLToPath(import.meta.url))
const bundlers = path.join(here, 'bundlers')
let project, server

before(async () => {
  server = await startServer()
  project = await createProject()
  for (const name of ['node_modules', 'app', 'next.config.mjs', 'webpack.config.mjs']) {
    cpSync(path.join(bundlers, name), path.join(project.folder, name), { recursive: true, verbatimSymlinks: true })
  }
})
after(async () => {
  project?.remove()
  await server?.stop()
})

test('webpack leaves the package out of the bundle', async () => {
  const { code } = transformSync(readFileSync(path.join(here, 'program.ts'), 'utf8'), { loader: 'ts' })
  project.write({ 'app.mjs': code })
  await project.node(
    '--input-type=module',
    '--eval',
    `import webpack from 'webpack'
    import config from './webpack.config.mjs'
    webpack(config, (error, stats) => {
      if (error || stats.hasErrors() || stats.hasWarnings()) throw error ?? new Error(stats.toString())
    })`,
  )
  assert.equal(await project.node('dist/main.js', server.url, 'webpack'), 'true written to webpack\n')
})

test('a standalone build of Next.js has the native library', async () => {
  const next = path.join(project.folder, 'node_modules', 'next', 'dist', 'bin', 'next')
  const env = { ...process.env, NEXT_TELEMETRY_DISABLED: '1' }
  execFileSync(process.execPath, [next, 'build'], { cwd: project.folder, env, stdio: ['ignore', 'ignore', 'inherit'] })
  const standalone = path.join(project.scratch, 'standalone')
  cpSync(path.join(project.folder, '.next', 'standalone'), standalone, { recursive: true, verbatimSymlinks: true })
  assert.ok(existsSync(path.join(standalone, 'node_modules', 'hstreamdb')))

  const web = spawn(process.execPath, ['server.js'], {
    cwd: standalone,
    env: { ...env, PORT: '0', HOSTNAME: '127.0.0.1', HSTREAM_URL: server.url },
    stdio: ['ignore', 'pipe', 'inherit'],
  })
  try {
    const response = await fetch(`${await listening(web)}/records`, { method: 'POST', body: 'a record' })
    assert.equal(response.status, 200)
    assert.match((await response.json()).id, /^\d+-\d+-\d+$/)
  } finally {
    web.kill()
    await once(web, 'exit')
  }
})

/** The address that Next.js prints when it listens. */
async function listening(web) {
  for await (const line of createInterface(web.stdout)) {
    const address = /http:\/\/127\.0\.0\.1:\d+/.exec(line)
    if (address) return address[0]
  }
  throw new Error('Next.js ended before it listened')
}
