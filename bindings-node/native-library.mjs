// Builds the native library with cargo.
import { spawnSync } from 'node:child_process'
import { copyFileSync, mkdirSync, renameSync } from 'node:fs'
import path from 'node:path'
import { fileURLToPath } from 'node:url'

const here = path.dirname(fileURLToPath(import.meta.url))

/** Runs `cargo COMMAND -p hstreamdb-node ARGS...` and copies the library that it makes to `file`. */
export function buildLibrary(file, command, args = [], env = process.env) {
  const { status, error, stdout } = spawnSync(
    'cargo',
    [command, '-p', 'hstreamdb-node', '--message-format=json-render-diagnostics', ...args],
    { cwd: here, env, encoding: 'utf8', stdio: ['inherit', 'pipe', 'inherit'], maxBuffer: 256 << 20 },
  )
  if (error) throw error
  if (status !== 0) process.exit(status ?? 1)
  const built = stdout
    .split('\n')
    .filter((line) => line.includes('"compiler-artifact"'))
    .map((line) => JSON.parse(line))
    .find(({ target }) => target.name === 'hstreamdb_node')
    .filenames.find((name) => /\.(so|dylib|dll)$/.test(name))
  mkdirSync(path.dirname(file), { recursive: true })
  // Copy and rename, so that a process that has mapped the old file keeps it.
  copyFileSync(built, `${file}.new`)
  renameSync(`${file}.new`, file)
}
