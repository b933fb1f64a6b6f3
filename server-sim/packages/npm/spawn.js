'use strict'
const { spawn } = require('node:child_process')
const path = require('node:path')

const { binary } = require('./index.js')

/** Runs a program of the platform's package in place of this process, as far as Node can do that. */
exports.run = function run(name) {
  const fail = (error) => {
    console.error(`${name}: ${error.message}`)
    process.exit(1)
  }
  let program
  try {
    program = spawn(path.join(path.dirname(binary()), name), process.argv.slice(2), { stdio: 'inherit' })
  } catch (error) {
    fail(error)
  }
  program.on('error', fail)
  for (const signal of ['SIGTERM', 'SIGHUP']) process.on(signal, () => program.kill(signal))
  // A terminal sends Ctrl-C to both, and the server stops without waiting for its calls if it comes twice.
  process.on('SIGINT', () => process.stdin.isTTY || program.kill('SIGINT'))
  program.on('exit', (code, signal) => {
    if (signal === null) process.exit(code)
    process.removeAllListeners(signal)
    process.kill(process.pid, signal)
  })
}
