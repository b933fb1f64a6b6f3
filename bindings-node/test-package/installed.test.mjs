// Tests the packed package in an empty project, with every module system and in esbuild bundles.
import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { cpSync, readFileSync, renameSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { after, before, test } from 'node:test'
import { fileURLToPath } from 'node:url'

import { build } from 'esbuild'
import { publint } from 'publint'
import { formatMessage } from 'publint/utils'

import { startServer } from '../test/server.mjs'
import { createProject, platform } from './project.mjs'

const here = path.dirname(fileURLToPath(import.meta.url))
const program = readFileSync(path.join(here, 'program.ts'), 'utf8')
let project, server

before(async () => {
  server = await startServer()
  project = await createProject()
})
after(async () => {
  project?.remove()
  await server?.stop()
})

test('npm installs the client and the library of this platform, and runs no scripts', () => {
  assert.deepEqual(project.downloads.sort(), [`@hstreamdb/client-${platform}`, 'hstreamdb'])
  const lock = JSON.parse(readFileSync(path.join(project.folder, 'package-lock.json'), 'utf8')).packages
  const { optionalDependencies, dependencies, hasInstallScript } = lock['node_modules/hstreamdb']
  assert.deepEqual([dependencies, hasInstallScript], [undefined, undefined])
  // A lock file written here must also work on other platforms.
  for (const name of Object.keys(optionalDependencies)) assert.ok(lock[`node_modules/${name}`]?.optional, name)
  assert.ok(Object.keys(optionalDependencies).length > 2)
})

test('entries and types resolve in every module resolution mode', async () => {
  const bytes = readFileSync(project.client)
  const tarball = bytes.buffer.slice(bytes.byteOffset, bytes.byteOffset + bytes.byteLength)
  const { messages, pkg } = await publint({ pack: { tarball }, strict: true })
  assert.deepEqual(
    messages.map((message) => formatMessage(message, pkg, { color: false })),
    [],
  )
  const attw = path.join(here, 'node_modules', '@arethetypeswrong', 'cli', 'dist', 'index.js')
  const { stdout } = spawnSync(process.execPath, [
    attw,
    project.client,
    '--format',
    'ascii',
    '--no-color',
    '--no-emoji',
  ])
  assert.match(String(stdout), /No problems found/)
})

test('a TypeScript program compiles strictly and runs as an ES module and as CommonJS', async () => {
  const options = { strict: true, skipLibCheck: false, target: 'ES2022', lib: ['ES2022'], types: ['node'] }
  const nodeOptions = { ...options, module: 'node16', moduleResolution: 'node16' }
  // The declarations themselves are checked once.
  const quick = { skipLibCheck: true, noEmit: true }
  const bundlerOptions = { ...options, ...quick, module: 'esnext', moduleResolution: 'bundler' }
  project.write({
    'node/app.mts': program,
    'node/app.cts': program,
    'node/tsconfig.json': JSON.stringify({ compilerOptions: nodeOptions }),
    'bundler/app.ts': program,
    'bundler/tsconfig.json': JSON.stringify({ compilerOptions: bundlerOptions }),
  })
  await Promise.all([project.compile('node'), project.compile('bundler')])
  assert.equal(await project.node('node/app.mjs', server.url, 'from-esm'), 'true written to from-esm\n')
  assert.equal(await project.node('node/app.cjs', server.url, 'from-cjs'), 'true written to from-cjs\n')
})

test('an error of one entry is an instance of the classes of the other', async () => {
  project.write({
    'both.mjs': `
      import { createRequire } from 'node:module'
      import whole, * as imported from 'hstreamdb'
      const required = createRequire(import.meta.url)('hstreamdb')
      const client = await imported.connect(${JSON.stringify(server.url)})
      const error = await client.getStream('missing').catch((error) => error)
      console.log(error instanceof required.NotFoundError, error instanceof imported.NotFoundError)
      console.log(Object.keys(required).filter((name) => required[name] !== imported[name]).length, whole === required)
      await client.close()`,
  })
  assert.equal(await project.node('both.mjs'), 'true true\n0 true\n')
})

test('a missing native library fails with the package name and install advice', async () => {
  const installed = path.join(project.folder, 'node_modules', '@hstreamdb', `client-${platform}`)
  const away = path.join(project.scratch, 'away')
  const load = () => project.node('--input-type=module', '--eval', "import 'hstreamdb'")
  renameSync(installed, away)
  try {
    await assert.rejects(
      load(),
      new RegExp(`the package @hstreamdb/client-${platform} .* is not installed; run "npm install"`),
    )
  } finally {
    renameSync(away, installed)
  }
  // For a damaged or foreign library, the message includes the loader's error.
  const library = path.join(installed, 'hstreamdb.node')
  renameSync(library, away)
  try {
    writeFileSync(library, 'not a library')
    await assert.rejects(load(), /the native library for \S+ cannot be loaded: .*hstreamdb\.node/)
  } finally {
    renameSync(away, library)
  }
})

test('in a checkout that is not built the client says how to build it', async () => {
  const client = path.join(project.folder, 'node_modules', 'hstreamdb')
  cpSync(path.join(client, 'dist'), path.join(project.scratch, 'checkout', 'dist'), { recursive: true })
  writeFileSync(path.join(project.scratch, 'checkout', 'Cargo.toml'), '')
  await assert.rejects(
    project.node(path.join(project.scratch, 'checkout', 'dist', 'index.js')),
    /run "npm run build" in \S+checkout/,
  )
})

/** Bundles the program into a folder of the project. */
function bundle(folder, options) {
  project.write({ 'app.ts': program })
  return build({
    absWorkingDir: project.folder,
    entryPoints: ['app.ts'],
    outdir: folder,
    bundle: true,
    platform: 'node',
    logLevel: 'silent',
    ...options,
  })
}

test('a bundle of esbuild without hstreamdb uses the installed package', async () => {
  for (const format of ['esm', 'cjs']) {
    const extension = { '.js': format === 'esm' ? '.mjs' : '.cjs' }
    await bundle('external', { external: ['hstreamdb'], format, outExtension: extension })
    const written = await project.node(`external/app${extension['.js']}`, server.url, `external-${format}`)
    assert.equal(written, `true written to external-${format}\n`)
  }
})

test('a bundle of esbuild with hstreamdb and a copy of the library runs without installed packages', async () => {
  await bundle('complete', { loader: { '.node': 'copy' }, minify: true })
  cpSync(path.join(project.folder, 'complete'), path.join(project.scratch, 'complete'), { recursive: true })
  const written = await project.node(path.join(project.scratch, 'complete', 'app.js'), server.url, 'complete')
  assert.equal(written, 'true written to complete\n')
})

test('a bundle without its native library fails with bundler advice', async () => {
  // Without any option the build fails already, and names the file.
  await assert.rejects(bundle('plain', {}), /No loader is configured for "\.node" files: .*hstreamdb\.node/)
  await bundle('alone', { external: ['*.node'] })
  assert.equal(await project.node('alone/app.js', server.url, 'alone'), 'true written to alone\n')
  cpSync(path.join(project.folder, 'alone'), path.join(project.scratch, 'alone'), { recursive: true })
  await assert.rejects(
    project.node(path.join(project.scratch, 'alone', 'app.js'), server.url, 'none'),
    /leave hstreamdb out of the bundle \(esbuild: --external:hstreamdb\)/,
  )
})

test('without OpenTelemetry, the option tracing names the missing package', async () => {
  const connect = `require('hstreamdb').connect(${JSON.stringify(server.url)}, { tracing: true })`
  await assert.rejects(project.node('--eval', connect), /run "npm install @opentelemetry\/api"/)
})
