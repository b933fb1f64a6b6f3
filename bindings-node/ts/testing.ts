/**
 * Runs an HStreamDB server for your tests, and makes records for unit tests.
 *
 * @module hstreamdb/testing
 */
import { type ChildProcess, spawn } from 'node:child_process'
import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import path from 'node:path'

import { warnOfUnknown } from './warnings.js'

export { testRecord, type Settlement, type TestRecord, type TestRecordOptions } from './test-record.js'

/** Options of `startServer`. */
export interface ServerOptions {
  /** The client port. Default: 0, a free port. */
  port?: number | undefined
  /** The data folder, which is kept when the server stops. Default: a temporary folder. */
  dataDir?: string | undefined
  /** @hidden */
  edition?: number | undefined
  /** Additional flags for `hstream-server`, such as `['--nodes', '3']`. */
  args?: readonly string[] | undefined
  /**
   * The executable. Default: `HSTREAM_SERVER_BINARY`, then the package `@hstreamdb/server`, then `hstream-server` on
   * the `PATH`.
   */
  binary?: string | undefined
}

const ADVICE =
  'install the package @hstreamdb/server, which `make dist` writes, or name the program with HSTREAM_SERVER_BINARY'

/**
 * Starts a server and resolves when it is ready for clients.
 *
 * The server exits on `stop` or with this process, even after a crash. It does not keep this process alive.
 */
export async function startServer(options: ServerOptions = {}): Promise<Server> {
  const { edition, ...others } = options
  warnOfUnknown('startServer', others, ['port', 'dataDir', 'args', 'binary'])
  const binary = options.binary ?? findBinary()
  const args = ['--for-tests', '--port', String(options.port ?? 0)]
  if (options.dataDir !== undefined) args.push('--data-dir', options.dataDir)
  if (edition !== undefined) args.push('--edition', String(edition))
  const supervisor = new Supervisor(binary, [...args, ...(options.args ?? [])])
  return new Server(supervisor, await supervisor.answer())
}

/** A server process. Stored data survives `kill` but not a power loss, because the server does not sync to disk. */
export class Server {
  #values: Map<string, string>
  readonly #supervisor: Supervisor

  /** @internal */
  constructor(supervisor: Supervisor, values: Map<string, string>) {
    this.#supervisor = supervisor
    this.#values = values
  }

  /** The URL for `connect`. It stays the same across restarts. */
  get url(): string {
    return this.#value('url')
  }

  /** Port of `url`. */
  get port(): number {
    return Number(this.#value('port'))
  }

  /** The URL of the REST API, metrics and console; empty if `args` disable them. */
  get httpUrl(): string {
    return this.#value('http')
  }

  /** The URL for PostgreSQL clients; empty unless `args` have `--postgres-port`. */
  get postgresUrl(): string {
    return this.#value('postgres')
  }

  /** The server's process id. */
  get pid(): number {
    return Number(this.#value('pid'))
  }

  /** The server's data folder. */
  get dataDir(): string {
    return this.#value('data-dir')
  }

  /** The server's log since its first start; empty after `stop`. */
  get log(): string {
    try {
      return readFileSync(this.#value('log'), 'utf8')
    } catch {
      return ''
    }
  }

  /** Kills the server with SIGKILL to simulate a crash. Connections are refused until `restart`. */
  async kill(): Promise<void> {
    await this.#supervisor.tell('kill')
  }

  /** Freezes the server with SIGSTOP. Connections stay open, but it does not respond until `resume`. */
  async pause(): Promise<void> {
    await this.#supervisor.tell('pause')
  }

  /** Resumes a paused server. */
  async resume(): Promise<void> {
    await this.#supervisor.tell('resume')
  }

  /** Restarts the server with the same port and data. A running server is first stopped gracefully. */
  async restart(): Promise<void> {
    this.#values = await this.#supervisor.tell('restart')
  }

  /** Stops the server and removes its temporary folder. Idempotent. */
  async stop(): Promise<void> {
    await this.#supervisor.stop()
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.stop()
  }

  #value(name: string): string {
    return this.#values.get(name) ?? ''
  }
}

/** The server's parent process, which owns the port and the folder. It cleans up and exits when its stdin is closed. */
class Supervisor {
  readonly #process: ChildProcess
  readonly #ended: Promise<unknown>
  #said = ''
  #isHeld = true
  #failure: Error | undefined
  #onOutput: () => void = () => undefined
  /** One command at a time. */
  #last: Promise<unknown> = Promise.resolve()
  #stopped: Promise<void> | undefined

  constructor(binary: string, args: string[]) {
    this.#process = spawn(binary, args, { stdio: ['pipe', 'pipe', 'pipe'] })
    const end = (failure: Error): void => {
      this.#failure ??= failure
      this.#onOutput()
    }
    const hear = (text: string): void => {
      this.#said += text
      this.#onOutput()
    }
    this.#process.stdout?.setEncoding('utf8').on('data', hear)
    // Errors on stderr, from the loader or about an unknown flag, become part of the exception.
    this.#process.stderr?.setEncoding('utf8').on('data', hear)
    // A failed write is reported through the response to the command.
    this.#process.stdin?.on('error', () => undefined)
    this.#process.on('error', (error) => end(new Error(`cannot start ${binary}: ${error.message}; ${ADVICE}`)))
    this.#ended = once(this.#process, 'close').catch(() => undefined)
    this.#process.on('close', () => end(new Error('the process that supervises the server has ended')))
  }

  /** Sends a command and resolves with the server's status values. */
  tell(command: string): Promise<Map<string, string>> {
    if (this.#stopped !== undefined) return Promise.reject(new Error(`cannot ${command} the server: it was stopped`))
    return this.#tell(command)
  }

  stop(): Promise<void> {
    this.#stopped ??= this.#tell('stop').then(async () => {
      this.#hold(true)
      await this.#ended
    })
    return this.#stopped
  }

  #tell(command: string): Promise<Map<string, string>> {
    const answer = this.#last.then(() => {
      this.#process.stdin?.write(`${command}\n`)
      return this.answer()
    })
    this.#last = answer.catch(() => undefined)
    return answer
  }

  /** Reads `name value` lines up to the line `ok`. If the response ends otherwise, throws its text. */
  async answer(): Promise<Map<string, string>> {
    this.#hold(true)
    try {
      for (;;) {
        const [, text = '', end] = /^([^]*?)^(ok|failed)\n/m.exec(this.#said) ?? []
        if (end === 'ok') {
          this.#said = ''
          const lines = text.split('\n').slice(0, -1)
          return new Map(lines.map((line) => [line.slice(0, line.indexOf(' ')), line.slice(line.indexOf(' ') + 1)]))
        }
        if (end === 'failed' || this.#failure !== undefined) {
          const said = (end === 'failed' ? text : this.#said).replace(/^error /gm, '').trimEnd()
          this.#said = ''
          throw said === '' && this.#failure !== undefined ? this.#failure : new Error(said)
        }
        await new Promise<void>((resolve) => (this.#onOutput = resolve))
      }
    } finally {
      this.#hold(false)
    }
  }

  /** Keeps this process alive only while it waits for the supervisor. */
  #hold(isAwaited: boolean): void {
    // Bun counts the calls of `ref`, so each needs its own `unref`.
    if (isAwaited === this.#isHeld) return
    this.#isHeld = isAwaited
    const handles = [this.#process, this.#process.stdin, this.#process.stdout, this.#process.stderr]
    // In Bun, some pipes lack these methods.
    for (const handle of handles as ({ ref?(): void; unref?(): void } | null)[]) {
      if (isAwaited) handle?.ref?.()
      else handle?.unref?.()
    }
  }
}

function findBinary(): string {
  const named = process.env['HSTREAM_SERVER_BINARY']
  if (named) return named
  // With package managers that isolate dependencies, only the project itself can resolve the package.
  for (const folder of [__dirname, process.cwd()]) {
    const require = createRequire(path.join(folder, 'package.json'))
    try {
      require.resolve('@hstreamdb/server')
    } catch {
      continue
    }
    return (require('@hstreamdb/server') as { binary(): string }).binary()
  }
  return 'hstream-server'
}
