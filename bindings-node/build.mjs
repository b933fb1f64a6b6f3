// Builds the package in this checkout: the native library next to package.json, and the TypeScript into dist/.
// --quick and --release select those cargo profiles. Without them, it is a development build, which shares compiled
// dependencies with the repository's other packages.
import { execFileSync, spawnSync } from 'node:child_process'
import { renameSync, rmSync } from 'node:fs'
import { createRequire } from 'node:module'
import path from 'node:path'
import { fileURLToPath } from 'node:url'

import { buildLibrary } from './native-library.mjs'

const here = path.dirname(fileURLToPath(import.meta.url))
const require = createRequire(import.meta.url)

const library = path.join(here, `hstreamdb.${process.platform}-${process.arch}.node`)
const profile = ['release', 'quick'].find((name) => process.argv.includes(`--${name}`))
buildLibrary(library, 'build', [profile ? `--profile=${profile}` : '--features=workspace-hack'])

// The version comes from the workspace's Cargo.toml. package.json and its lock file follow it.
const version = require(library).coreVersion()
if (require('./package.json').version !== version) {
  const options = { cwd: here, stdio: 'inherit', shell: process.platform === 'win32' }
  execFileSync('npm', ['version', version, '--no-git-tag-version', '--loglevel=error'], options)
}

// Start with an empty folder, so that the output of a deleted source is not published.
const dist = path.join(here, 'dist')
const output = path.join(here, 'node_modules', '.dist')
rmSync(output, { recursive: true, force: true })
const compiler = [require.resolve('typescript/bin/tsc'), '-p', here, '--outDir', output]
const { status } = spawnSync(process.execPath, compiler, { stdio: 'inherit' })
if (status !== 0) process.exit(status ?? 1)
rmSync(dist, { recursive: true, force: true })
renameSync(output, dist)
