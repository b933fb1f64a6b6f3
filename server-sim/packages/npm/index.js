'use strict'
/** Returns the platform name used in package names. On Linux it depends on the C library. */
function platform() {
  const machine = `${process.platform}-${process.arch}`
  if (process.platform !== 'linux') return machine
  const hasGlibc = process.report.getReport().header.glibcVersionRuntime !== undefined
  return `${machine}-${hasGlibc ? 'gnu' : 'musl'}`
}

exports.binary = function binary() {
  const name = `@hstreamdb/server-${platform()}`
  try {
    return require.resolve(`${name}/hstream-server`)
  } catch (cause) {
    const advice =
      'run "npm install" on this system, with optional dependencies; if there is no such package, build the server from its source ' +
      'and name the program with HSTREAM_SERVER_BINARY'
    throw new Error(`the package ${name} with the server is not installed; ${advice}`, { cause })
  }
}
