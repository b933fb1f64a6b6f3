// Runs a real server for tests, on free ports and in its own directory.
import { spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { fileURLToPath } from 'node:url'

import { HANG_MS } from './deadlines.mjs'

const READY = /Server is started on port (\d+)[^]*Cluster is ready!/

/** The server that is tested. */
export function serverBinary() {
  const given = process.env.HSTREAM_SERVER_BINARY ?? process.env.HSTREAM_SERVER
  if (given) return given
  const here = path.dirname(fileURLToPath(import.meta.url))
  const metadata = spawnSync('cargo', ['metadata', '--format-version', '1', '--no-deps', '--offline'], {
    cwd: here,
    encoding: 'utf8',
    maxBuffer: 64 << 20,
  })
  const file = path.join(JSON.parse(metadata.stdout).target_directory, 'debug', 'hstream-server')
  if (!existsSync(file)) throw new Error(`${file} does not exist: cargo build -p hstream-server`)
  return file
}

/** Starts a server, with more arguments if given; resolves when it answers on `url`. */
export async function startServer(...more) {
  const directory = mkdtempSync(path.join(tmpdir(), 'hstreamdb-node-'))
  const child = spawn(serverBinary(), ['--port', '0', '--internal-port', '0', '--data-dir', directory, ...more], {
    stdio: ['ignore', 'pipe', 'pipe'],
  })
  // Kill the server if the test process exits.
  const kill = () => child.kill('SIGKILL')
  process.on('exit', kill)
  let log = ''
  const port = await new Promise((resolve, reject) => {
    const timer = setTimeout(() => reject(new Error(`the server did not start:\n${log}`)), HANG_MS)
    const read = (text) => {
      log += text
      const match = READY.exec(log)
      if (match) {
        clearTimeout(timer)
        resolve(Number(match[1]))
      }
    }
    child.stdout.setEncoding('utf8').on('data', read)
    child.stderr.setEncoding('utf8').on('data', read)
    child.on('exit', (code, signal) => {
      clearTimeout(timer)
      reject(new Error(`the server ended (${code ?? signal}):\n${log}`))
    })
  })
  return {
    url: `hstream://127.0.0.1:${port}`,
    log: () => log,
    async stop() {
      process.off('exit', kill)
      if (child.exitCode === null && child.signalCode === null) {
        child.kill('SIGKILL')
        await once(child, 'exit')
      }
      rmSync(directory, { recursive: true, force: true })
    },
  }
}
