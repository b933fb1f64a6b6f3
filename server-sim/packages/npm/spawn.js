'use strict'
const { spawn } = require('node:child_process')
const path = require('node:path')

const { binary } = require('./index.js')

/** Runs an executable from the platform package as a child process, as a substitute for exec. */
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
  // A terminal sends Ctrl-C to both processes. A second SIGINT would make the server exit without finishing its calls.
  process.on('SIGINT', () => process.stdin.isTTY || program.kill('SIGINT'))
  program.on('exit', (code, signal) => {
    if (signal === null) process.exit(code)
    process.removeAllListeners(signal)
    process.kill(process.pid, signal)
  })
}
