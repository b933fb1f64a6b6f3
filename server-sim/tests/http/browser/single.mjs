// One server on the embedded store, and a browser that reaches only this machine.

import { spawn } from 'node:child_process'
import { mkdtemp, readFile, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { chromium } from 'playwright-core'
import { server as binary, until } from './cluster.mjs'

/** Starts Chromium. The given names resolve to this machine, and no other name resolves. */
export function launch(...names) {
  const rules = [...names.map((name) => `MAP ${name} 127.0.0.1`), 'MAP * ~NOTFOUND', 'EXCLUDE 127.0.0.1']
  const quiet = ['--disable-quic', '--disable-background-networking', '--disable-component-update', '--disable-sync']
  return chromium.launch({
    executablePath: process.env.CHROMIUM,
    args: [`--host-resolver-rules=${rules.join()}`, ...quiet],
  })
}

/** Starts a server. Its `address` is `127.0.0.1:PORT`. */
export async function startServer(...flags) {
  const folder = await mkdtemp(join(tmpdir(), 'hstream-console-'))
  const log = join(folder, 'log')
  const own = [
    '--port=0',
    '--http-port=0',
    `--data-dir=${join(folder, 'data')}`,
    `--io-tasks-path=${join(folder, 'io')}`,
  ]
  const child = spawn(binary, [...own, `--file-log-path=${log}`, ...flags], { stdio: 'ignore' })
  const stop = async () => {
    child.kill('SIGKILL')
    await rm(folder, { recursive: true, force: true, maxRetries: 5 })
  }
  try {
    const address = await until('the server serves', async () => {
      const found = /REST calls are at http:\/\/([^/]+)\//.exec(await readFile(log, 'utf8'))
      return (await fetch(`http://${found[1]}/readyz`)).ok && found[1]
    })
    return { address, stop }
  } catch (error) {
    await stop()
    throw error
  }
}
