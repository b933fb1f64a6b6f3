// Builds the package in this checkout: the native library next to package.json, and the TypeScript into dist/.
// --quick, --release and --measure select those cargo profiles. Without them, it is a development build, which shares
// compiled dependencies with the repository's other packages. --typescript-only leaves out the native library.
import { execFileSync, spawnSync } from 'node:child_process'
import { createHash } from 'node:crypto'
import { existsSync, readFileSync, readdirSync, renameSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import path from 'node:path'
import { fileURLToPath } from 'node:url'

import { buildLibrary } from './native-library.mjs'

const here = path.dirname(fileURLToPath(import.meta.url))
const require = createRequire(import.meta.url)

/** @returns {void} */
function buildNative() {
  const library = path.join(here, `hstreamdb.${process.platform}-${process.arch}.node`)
  const profile = ['release', 'quick', 'measure'].find((name) => process.argv.includes(`--${name}`))
  buildLibrary(library, 'build', [profile ? `--profile=${profile}` : '--features=workspace-hack'])

  // The version comes from the workspace's Cargo.toml. package.json and its lock file follow it.
  const version = require(library).coreVersion()
  if (require('./package.json').version !== version) {
    const options = { cwd: here, stdio: 'inherit', shell: process.platform === 'win32' }
    execFileSync('npm', ['version', version, '--no-git-tag-version', '--loglevel=error'], options)
  }
}

/** @returns {string} A digest of the compiler's input and output. */
function digest() {
  const folders = ['ts', 'dist'].filter((folder) => existsSync(path.join(here, folder)))
  const names = folders.flatMap((folder) =>
    readdirSync(path.join(here, folder), { recursive: true }).map((name) => path.join(folder, name)),
  )
  const hash = createHash('sha256')
  for (const name of ['package.json', 'tsconfig.json', ...names.sort()]) {
    const file = path.join(here, name)
    if (statSync(file).isFile()) hash.update(name).update(readFileSync(file))
  }
  return hash.digest('hex')
}

/** @returns {void} */
function buildTypeScript() {
  // `npm ci` removes this file, so a new compiler always runs.
  const stamp = path.join(here, 'node_modules', '.dist-digest')
  if (existsSync(stamp) && readFileSync(stamp, 'utf8') === digest()) return
  // Start with an empty folder, so that the output of a deleted source is not published.
  const dist = path.join(here, 'dist')
  const output = path.join(here, 'node_modules', '.dist')
  rmSync(output, { recursive: true, force: true })
  const compiler = [require.resolve('typescript/bin/tsc'), '-p', here, '--outDir', output]
  const { status } = spawnSync(process.execPath, compiler, { stdio: 'inherit' })
  if (status !== 0) process.exit(status ?? 1)
  rmSync(dist, { recursive: true, force: true })
  renameSync(output, dist)
  writeFileSync(stamp, digest())
}

if (!process.argv.includes('--typescript-only')) buildNative()
buildTypeScript()
