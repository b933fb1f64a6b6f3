/** Finds and loads the native library, from a built checkout or from the platform's package. */
import { existsSync } from 'node:fs'
import { createRequire } from 'node:module'
import path from 'node:path'

const machine = `${process.platform}-${process.arch}`

/** The package folder; undefined if a bundler has moved this code into another file. */
const home =
  typeof __filename === 'string' && path.basename(__filename) === 'library.js' ? path.join(__dirname, '..') : undefined

/** Loads the native library, or throws an error that says what is missing and what to do. */
export function loadLibrary(): unknown {
  const built = home && path.join(home, `hstreamdb.${machine}.node`)
  if (built !== undefined && existsSync(built)) return createRequire(built)(built)

  const failures = new Map<string, unknown>()
  for (const platform of process.platform === 'linux' ? [`${machine}-gnu`, `${machine}-musl`] : [machine]) {
    const library = installed(platform, failures)
    if (library !== undefined) return library
  }
  const platform = process.platform === 'linux' ? `${machine}-${hasGlibc() ? 'gnu' : 'musl'}` : machine
  const cause = failures.get(platform)
  throw new Error(`hstreamdb: ${advice(platform, cause)}`, { cause })
}

/**
 * Loads the library from the platform's package. The names are literals, so that file tracers find them. The `try`
 * makes bundlers accept that most of these packages are not installed.
 */
function installed(platform: string, failures: Map<string, unknown>): unknown {
  try {
    switch (platform) {
      case 'linux-x64-gnu':
        return require('@hstreamdb/client-linux-x64-gnu/hstreamdb.node')
      case 'linux-x64-musl':
        return require('@hstreamdb/client-linux-x64-musl/hstreamdb.node')
      case 'linux-arm64-gnu':
        return require('@hstreamdb/client-linux-arm64-gnu/hstreamdb.node')
      case 'linux-arm64-musl':
        return require('@hstreamdb/client-linux-arm64-musl/hstreamdb.node')
      case 'darwin-x64':
        return require('@hstreamdb/client-darwin-x64/hstreamdb.node')
      case 'darwin-arm64':
        return require('@hstreamdb/client-darwin-arm64/hstreamdb.node')
      case 'win32-x64':
        return require('@hstreamdb/client-win32-x64/hstreamdb.node')
    }
  } catch (error) {
    failures.set(platform, error)
  }
  return undefined
}

function advice(platform: string, cause: unknown): string {
  if (home !== undefined && existsSync(path.join(home, 'Cargo.toml'))) {
    return `the native library is not built; run "npm run build" in ${home}`
  }
  if (cause === undefined) {
    return `there is no native library for ${platform}; build the package from its source, as its README describes`
  }
  if ((cause as NodeJS.ErrnoException).code !== 'MODULE_NOT_FOUND') {
    return `the native library for ${platform} cannot be loaded: ${(cause as Error).message}`
  }
  if (home === undefined) {
    return (
      `a bundle does not contain the native library for ${platform}; ` +
      'leave hstreamdb out of the bundle (esbuild: --external:hstreamdb) and install it where the program runs'
    )
  }
  return (
    `the package @hstreamdb/client-${platform} with the native library is not installed; run "npm install" on this ` +
    'system, with optional dependencies, because node_modules from another system or architecture has a different library'
  )
}

/** Whether this process runs on glibc, as most distributions do, and not on musl, as on Alpine. */
function hasGlibc(): boolean {
  const { header } = process.report.getReport() as unknown as { header: { glibcVersionRuntime?: string } }
  return header.glibcVersionRuntime !== undefined
}
