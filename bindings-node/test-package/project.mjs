// Creates an empty project and installs the packed packages into it.
import { execFile, execFileSync } from 'node:child_process'
import { existsSync, mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'

import { pack } from '../npm/pack.mjs'
import { HANG_MS } from '../test/deadlines.mjs'
import { startRegistry } from './registry.mjs'

const root = path.join(path.dirname(fileURLToPath(import.meta.url)), '..')
const run = promisify(execFile)

/** The platform that this machine's library is packed for. */
export const platform =
  process.platform === 'linux' ? `linux-${process.arch}-gnu` : `${process.platform}-${process.arch}`

/** Packs a native library, by default the local build, and installs the client with it as `npm install hstreamdb` does. */
export async function createProject(library) {
  const scratch = mkdtempSync(path.join(tmpdir(), 'hstreamdb-project-'))
  const folder = path.join(scratch, 'project')
  mkdirSync(folder)
  const other = path.join(scratch, 'other.node')
  writeFileSync(other, 'a library for another system')
  const others = ['linux-x64-musl', 'linux-arm64-gnu', 'darwin-arm64'].filter((name) => name !== platform)
  const packages = pack(scratch, {
    [platform]: library ?? smallLibrary(scratch),
    ...Object.fromEntries(others.map((name) => [name, other])),
  })
  const registry = await startRegistry(packages)
  try {
    writeFileSync(path.join(folder, 'package.json'), '{ "name": "shop", "version": "0.0.0", "private": true }')
    const options = ['--registry', registry.url, '--cache', path.join(scratch, 'cache'), '--no-audit', '--no-fund']
    const env = { ...process.env, NO_PROXY: '127.0.0.1' }
    await run('npm', ['install', 'hstreamdb', ...options], { cwd: folder, env, shell: process.platform === 'win32' })
  } finally {
    registry.stop()
  }
  return {
    scratch,
    folder,
    client: packages[0].tarball,
    downloads: registry.downloads,
    /** Writes files, given as { name: text }. */
    write(files) {
      for (const [name, text] of Object.entries(files)) {
        mkdirSync(path.dirname(path.join(folder, name)), { recursive: true })
        writeFileSync(path.join(folder, name), text)
      }
    },
    /** Runs a Node program in the project; resolves to what it prints. */
    async node(...args) {
      return (await run(process.execPath, args, { cwd: folder, timeout: HANG_MS })).stdout
    },
    /** Compiles a TypeScript project in the folder. */
    async compile(tsconfig) {
      // Node's types are taken from this checkout, so that no registry is needed.
      const types = path.join(folder, 'node_modules', '@types')
      if (!existsSync(types)) symlinkSync(path.join(root, 'node_modules', '@types'), types, 'junction')
      const compiler = path.join(root, 'node_modules', 'typescript', 'bin', 'tsc')
      await run(process.execPath, [compiler, '-p', tsconfig], { cwd: folder }).catch((error) => {
        throw new Error(`${tsconfig} does not compile:\n${error.stdout}`)
      })
    },
    remove() {
      rmSync(scratch, { recursive: true })
    },
  }
}

/** The local build without debug information, which would take ten seconds to pack. */
function smallLibrary(scratch) {
  const built = path.join(root, `hstreamdb.${process.platform}-${process.arch}.node`)
  if (process.platform !== 'linux') return built
  const small = path.join(scratch, 'hstreamdb.node')
  execFileSync('strip', ['--strip-debug', '-o', small, built])
  return small
}
