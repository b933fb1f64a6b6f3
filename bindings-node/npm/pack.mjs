// Packs the npm packages: hstreamdb, and one package per platform whose library npm/library.mjs has built.
// Usage: node npm/pack.mjs [FOLDER]. The default folder is the repository's dist/.
import { execFileSync } from 'node:child_process'
import { cpSync, existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { fileURLToPath } from 'node:url'

const here = path.dirname(fileURLToPath(import.meta.url))
const root = path.join(here, '..')
const platforms = JSON.parse(readFileSync(path.join(here, 'platforms.json'), 'utf8'))
const {
  private: _private,
  scripts: _scripts,
  devDependencies: _dev,
  ...source
} = JSON.parse(readFileSync(path.join(root, 'package.json'), 'utf8'))
/** The release workflow builds the other platforms, but they are untested. */
const TESTED = new Set(['linux-x64-gnu'])
/** The licences of the code that is linked into a library or program. */
export const NOTICES = 'LICENSE-THIRD-PARTY'

/** Runs a command of dev/release/repository.py and returns its output. */
function repository(...args) {
  const script = path.join(root, '..', 'dev', 'release', 'repository.py')
  return execFileSync(process.platform === 'win32' ? 'python' : 'python3', [script, ...args], { encoding: 'utf8' })
}

/** Returns a README of the repository, with links that work on a package page. */
export function readme(file) {
  return repository('readme', file)
}

/** package.json of each platform's package. */
export const platformManifests = Object.fromEntries(
  Object.entries(platforms).map(([name, { os, cpu, libc }]) => [
    name,
    {
      name: `@hstreamdb/client-${name}`,
      version: source.version,
      description: `Native library of hstreamdb for ${name}${TESTED.has(name) ? '' : ' (untested)'}`,
      license: source.license,
      main: './hstreamdb.node',
      files: ['hstreamdb.node', NOTICES],
      engines: source.engines,
      os: [os],
      cpu: [cpu],
      ...(libc && { libc: [libc] }),
    },
  ]),
)

/**
 * Packs the client, from the compiled `code` folder, and the `libraries` ({ platform: file }) into `folder`. The client
 * depends only on these platforms, because `npm ci` fails if the registry lacks a package. Returns { manifest, tarball
 * } for each package, the client first.
 */
export function pack(folder, libraries, code = path.join(root, 'dist')) {
  const manifests = Object.keys(libraries).map((name) => platformManifests[name])
  const client = {
    ...source,
    files: ['dist'],
    // npm installs the one that fits the system.
    optionalDependencies: Object.fromEntries(manifests.map(({ name, version }) => [name, version])),
  }
  const native = Object.values(libraries).map((library, index) => {
    const { name, description } = manifests[index]
    const text = `# ${name}\n\n${description}. npm installs it with \`hstreamdb\`; programs do not name it.\n`
    const files = { 'hstreamdb.node': library, [NOTICES]: path.join(root, NOTICES) }
    return packOne(folder, manifests[index], files, { 'README.md': text })
  })
  return [packOne(folder, client, { dist: code }, { 'README.md': readme('bindings-node/README.md') }), ...native]
}

/**
 * Returns the file that `npm pack --json` wrote. Its output is a list up to npm 11, and an object by package name from
 * npm 12 on.
 */
export function packedFile(answer) {
  return Object.values(JSON.parse(answer))[0].filename
}

/**
 * Packs one package. `copies` maps its paths to files and folders, and `texts` to contents. Returns { manifest, tarball
 * }.
 */
export function packOne(folder, manifest, copies, texts = {}) {
  const url = repository('url').trim()
  if (url) manifest = { ...manifest, repository: { type: 'git', url: `git+${url}.git` } }
  const stage = mkdtempSync(path.join(tmpdir(), 'hstreamdb-pack-'))
  try {
    const files = { LICENSE: path.join(root, '..', 'LICENSE'), ...copies }
    for (const [name, from] of Object.entries(files)) cpSync(from, path.join(stage, name), { recursive: true })
    const written = { 'package.json': `${JSON.stringify(manifest, null, 2)}\n`, ...texts }
    for (const [name, text] of Object.entries(written)) writeFileSync(path.join(stage, name), text)
    mkdirSync(folder, { recursive: true })
    // npm is a script on Windows, so it needs a shell.
    const output = execFileSync('npm', ['pack', '--json', '--pack-destination', path.resolve(folder)], {
      cwd: stage,
      encoding: 'utf8',
      shell: process.platform === 'win32',
    })
    return { manifest, tarball: path.join(path.resolve(folder), packedFile(output)) }
  } finally {
    rmSync(stage, { recursive: true })
  }
}

if (process.argv[1] === fileURLToPath(import.meta.url)) {
  const libraries = Object.keys(platforms).map((name) => [name, path.join(here, name, 'hstreamdb.node')])
  const built = Object.fromEntries(libraries.filter(([, file]) => existsSync(file)))
  const code = mkdtempSync(path.join(tmpdir(), 'hstreamdb-code-'))
  try {
    const compiler = path.join(root, 'node_modules', 'typescript', 'bin', 'tsc')
    execFileSync(process.execPath, [compiler, '-p', root, '--outDir', code], { stdio: 'inherit' })
    for (const { tarball } of pack(process.argv[2] ?? path.join(root, '..', 'dist'), built, code)) console.log(tarball)
  } finally {
    rmSync(code, { recursive: true })
  }
}
