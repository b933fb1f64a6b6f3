// Runs test programs in separate processes, which must exit by themselves.
import { spawn } from 'node:child_process'

import { HANG_MS } from './deadlines.mjs'

export const entry = new URL('../dist/index.js', import.meta.url).pathname

/** Starts a script that has `connect`, `setLogger` and a server's `url`. `ended` resolves with its status and output. */
export function startScript(url, body, { args = [], timeout = HANG_MS } = {}) {
  const source = `const { connect, setLogger } = require(${JSON.stringify(entry)});
    const url = ${JSON.stringify(url)};
    (async () => { ${body} })().catch((error) => { console.error(error); process.exit(70) })`
  const child = spawn(process.execPath, [...args, '-e', source], { stdio: ['ignore', 'pipe', 'pipe'], timeout })
  let output = ''
  child.stdout.on('data', (data) => (output += data))
  child.stderr.on('data', (data) => (output += data))
  const ended = new Promise((resolve) => {
    child.on('close', (code, signal) => resolve({ code, signal, output }))
  })
  return { child, ended, output: () => output }
}

export const runScript = (url, body, options) => startScript(url, body, options).ended
