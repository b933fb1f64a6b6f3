// Runs the programs in turn and prints medians. Arguments: server, yardstick, nats-server, NATS client folder, records,
// size.
import { execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'

const ROUNDS = 5
const here = path.dirname(fileURLToPath(import.meta.url))
const [server, yardstick, nats, natsClients, count = '100000', size = '1024'] = process.argv.slice(2)
const folder = mkdtempSync(path.join(tmpdir(), 'hstream-bench-'))
const started = []

/** Starts a server and returns the port from its log once it is ready. */
async function start(command, args, port, ready) {
  const child = spawn(command, args, { stdio: ['ignore', 'pipe', 'pipe'] })
  started.push(child)
  let log = ''
  for (const stream of [child.stdout, child.stderr]) stream.setEncoding('utf8').on('data', (text) => (log += text))
  while (!ready.test(log)) {
    await Promise.race([once(child.stderr, 'data'), once(child.stdout, 'data'), once(child, 'exit')])
    if (child.exitCode !== null) throw new Error(`${command} ended:\n${log}`)
  }
  return port.exec(log)[1]
}

const median = (values) => values.sort((a, b) => a - b)[values.length >> 1]

try {
  const data = path.join(folder, 'hstream')
  const flags = ['--bind-address', '127.0.0.1', '--port', '0', '--internal-port', '0', '--data-dir', data]
  const ours = await start(server, flags, /Server is started on port (\d+)/, /Cluster is ready!/)
  const store = ['-a', '127.0.0.1', '-p', '-1', '-js', '-sd', path.join(folder, 'nats')]
  const theirs = await start(nats, store, /client connections on 127\.0\.0\.1:(\d+)/, /Server is ready/)
  const url = `hstream://127.0.0.1:${ours}`
  const home = path.join(here, '..', '..', '..', 'bindings-node', 'dist', 'index.js')
  const ways = {
    'the core, in Rust': [yardstick, url, count, size],
    'this package': [process.execPath, path.join(here, 'ours.mjs'), home, url, count, size],
    '@nats-io/jetstream': [
      process.execPath,
      path.join(here, 'nats.mjs'),
      natsClients,
      `127.0.0.1:${theirs}`,
      count,
      size,
    ],
  }
  const runs = Object.fromEntries(Object.keys(ways).map((way) => [way, []]))
  for (let round = 0; round < ROUNDS; round += 1) {
    for (const [way, [command, ...args]] of Object.entries(ways)) {
      runs[way].push(JSON.parse((await promisify(execFile)(command, args)).stdout))
    }
  }
  console.log(`${count} records of ${size} bytes, median of ${ROUNDS}: records/s, microseconds of CPU per record`)
  for (const name of ['append_buffered', 'append', 'consume']) {
    console.log(name.replace('_', ' '))
    for (const [way, found] of Object.entries(runs)) {
      if (!(name in found[0])) continue
      const [rate, cpu] = [0, 1].map((what) => median(found.map((each) => each[name][what])))
      console.log(`  ${way.padEnd(22)}${String(rate).padStart(10)}${cpu.toFixed(2).padStart(10)}`)
    }
  }
} finally {
  for (const child of started) {
    child.kill('SIGKILL')
    if (child.exitCode === null && child.signalCode === null) await once(child, 'exit')
  }
  rmSync(folder, { recursive: true, force: true })
}
