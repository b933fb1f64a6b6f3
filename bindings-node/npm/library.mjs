// Builds the release library for one platform, as npm/PLATFORM/hstreamdb.node:
// node npm/library.mjs linux-x64-gnu
//
// Rust needs the platform's target (rustup target add). Libraries for Linux are linked by zig and run on glibc 2.17 and later.
import { execFileSync } from 'node:child_process'
import { readFileSync } from 'node:fs'
import path from 'node:path'
import { fileURLToPath } from 'node:url'

import { buildLibrary } from '../native-library.mjs'

const OLDEST_GLIBC = '2.17'

const here = path.dirname(fileURLToPath(import.meta.url))
const platforms = JSON.parse(readFileSync(path.join(here, 'platforms.json'), 'utf8'))
const name = process.argv[2]
const platform = platforms[name]
if (platform === undefined) {
  console.error(`npm/library.mjs: name a platform: ${Object.keys(platforms).join(', ')}`)
  process.exit(2)
}

const file = path.join(here, name, 'hstreamdb.node')
const options = ['--locked', '--release', '--target']
if (platform.os === 'linux') {
  const zig = execFileSync(path.join(here, '..', '..', 'dev', 'zig.sh'), { encoding: 'utf8' }).trim()
  const env = { ...process.env, PATH: `${zig}:${process.env.PATH}` }
  // Rust links musl statically by default, and such a library cannot be loaded.
  if (platform.libc === 'musl') env.RUSTFLAGS = `${env.RUSTFLAGS ?? ''} -C target-feature=-crt-static`
  const version = platform.libc === 'glibc' ? `.${OLDEST_GLIBC}` : ''
  buildLibrary(file, 'zigbuild', [...options, platform.target + version], env)
} else {
  buildLibrary(file, 'build', [...options, platform.target])
}
console.log(file)
