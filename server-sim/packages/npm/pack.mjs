// Writes what is published on npm: a package with the server of one platform, and @hstreamdb/server, which names the platforms whose
// packages are in the folder. node server-sim/packages/npm/pack.mjs BINARY PLATFORM VERSION FOLDER
// BINARY is hstream-server, with hstream beside it. The command `server` in package.json is the one that `npx @hstreamdb/server` picks.
import { existsSync, readFileSync } from 'node:fs'
import path from 'node:path'
import { fileURLToPath } from 'node:url'

import { packOne } from '../../../bindings-node/npm/pack.mjs'

const here = path.dirname(fileURLToPath(import.meta.url))
const platforms = JSON.parse(readFileSync(path.join(here, '../../../bindings-node/npm/platforms.json'), 'utf8'))
const { private: _private, ...source } = JSON.parse(readFileSync(path.join(here, 'package.json'), 'utf8'))
const [binary, platform, version, folder] = process.argv.slice(2)
if (platforms[platform] === undefined) {
  console.error(`server-sim/packages/npm/pack.mjs: ${platform} is not one of ${Object.keys(platforms).join(', ')}`)
  process.exit(2)
}

const nameOf = (platform) => `@hstreamdb/server-${platform}`
const { os, cpu, libc } = platforms[platform]
const manifest = {
  name: nameOf(platform),
  version,
  description: `The programs hstream-server and hstream for ${platform}`,
  license: source.license,
  files: ['hstream', 'hstream-server'],
  // A package manager that keeps packages in archives has to unpack this one, as archives have no programs that run.
  preferUnplugged: true,
  os: [os],
  cpu: [cpu],
  ...(libc && { libc: [libc] }),
}
const text = `# ${manifest.name}\n\n${manifest.description}. npm installs it with \`${source.name}\`; programs do not name it.\n`
const programs = { 'hstream-server': binary, hstream: path.join(path.dirname(binary), 'hstream') }
console.log(packOne(folder, manifest, programs, { 'README.md': text }).tarball)

// `npm ci` fails where the registry lacks a package.
const packed = Object.keys(platforms).filter((name) =>
  existsSync(path.join(folder, `hstreamdb-server-${name}-${version}.tgz`)),
)
const optionalDependencies = Object.fromEntries(packed.map((name) => [nameOf(name), version]))
const files = Object.fromEntries([...source.files, 'README.md'].map((name) => [name, path.join(here, name)]))
console.log(packOne(folder, { ...source, version, optionalDependencies }, files).tarball)
