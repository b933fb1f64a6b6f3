// Three nodes as processes of their own over one NATS server, so that a test can take one away.

import { spawn } from 'node:child_process'
import { mkdtemp, rm } from 'node:fs/promises'
import { createServer } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'

const root = new URL('../../../../', import.meta.url).pathname
export const server = process.env.HSTREAM_SERVER_BINARY ?? join(root, 'target/debug/hstream-server')
const nats = join(root, '.setup/py/bin/nats-server')

/** Ports that are free now. */
async function freePorts(count) {
  const held = await Promise.all(
    Array.from(
      { length: count },
      () =>
        new Promise((resolve) => {
          const socket = createServer().listen(0, '127.0.0.1', () => resolve(socket))
        }),
    ),
  )
  const ports = held.map((socket) => socket.address().port)
  await Promise.all(held.map((socket) => new Promise((resolve) => socket.close(resolve))))
  return ports
}

/** Asks until there is an answer that fits, for at most a minute. */
export async function until(what, holds) {
  const deadline = Date.now() + 60_000
  for (;;) {
    const found = await holds().catch(() => undefined)
    if (found) return found
    if (Date.now() > deadline) throw new Error(`${what}: not within a minute`)
    await new Promise((resolve) => setTimeout(resolve, 50))
  }
}

export class Cluster {
  #folder
  #ports
  #store
  #nodes = new Map()

  static async start() {
    const cluster = new Cluster()
    cluster.#folder = await mkdtemp(join(tmpdir(), 'hstream-console-'))
    cluster.#ports = await freePorts(10)
    const port = String(cluster.#ports[9])
    cluster.#store = spawn(nats, ['-js', '-sd', join(cluster.#folder, 'nats'), '-a', '127.0.0.1', '-p', port], {
      stdio: 'ignore',
    })
    try {
      for (const node of [1, 2, 3]) cluster.startNode(node)
      for (const node of [1, 2, 3]) await cluster.ready(node)
    } catch (error) {
      await cluster.stop()
      throw error
    }
    return cluster
  }

  /** Where the page of a node is. */
  url(node) {
    return `http://127.0.0.1:${this.#ports[(node - 1) * 3 + 2]}/`
  }

  startNode(node) {
    const [port, internal, http] = this.#ports.slice((node - 1) * 3)
    const seeds = [1, 2, 3].map((seed) => `127.0.0.1:${this.#ports[(seed - 1) * 3 + 1]}`).join()
    const flags = {
      'server-id': node,
      port,
      'internal-port': internal,
      'http-port': http,
      'seed-nodes': seeds,
      'auto-init': 'true',
      store: `nats://127.0.0.1:${this.#ports[9]}`,
      'store-replicas': 1,
      // A NATS server without a configuration takes 1 MiB with everything around it.
      'max-record-size': 1_000_000,
      'data-dir': join(this.#folder, `node-${node}`),
      'io-tasks-path': join(this.#folder, `io-${node}`),
      'file-log-path': join(this.#folder, `node-${node}.log`),
    }
    const given = Object.entries(flags).map(([name, value]) => `--${name}=${value}`)
    this.#nodes.set(node, spawn(server, given, { stdio: 'ignore' }))
  }

  async ready(node) {
    await until(`node ${node} serves`, async () => (await fetch(this.url(node) + 'readyz')).ok)
  }

  async kill(node) {
    const process = this.#nodes.get(node)
    const ended = new Promise((resolve) => process.once('exit', resolve))
    process.kill('SIGKILL')
    await ended
  }

  /** A call of the REST interface. */
  async call(node, method, path, body) {
    const response = await fetch(this.url(node) + path, {
      method,
      headers: { 'content-type': 'application/json' },
      body: JSON.stringify(body),
    })
    if (!response.ok) throw new Error(`${method} ${path}: ${response.status} ${await response.text()}`)
    return response.json()
  }

  async stop() {
    for (const process of [...this.#nodes.values(), this.#store]) process.kill('SIGKILL')
    await rm(this.#folder, { recursive: true, force: true, maxRetries: 5 })
  }
}
