// A local npm registry that serves only this project's packages.
import { createHash } from 'node:crypto'
import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { createServer } from 'node:http'

/** Serves packages, given as { manifest, tarball }. */
export async function startRegistry(packages) {
  /** The names of the packages whose tarballs were requested. */
  const downloads = []
  const server = createServer((request, response) => {
    const [, name, file] = /^\/((?:@[^/]+\/)?[^/]+)(\/-\/.+)?$/.exec(decodeURIComponent(request.url)) ?? []
    const found = packages.find(({ manifest }) => manifest.name === name)
    if (file !== undefined) downloads.push(name)
    if (found === undefined) {
      response.writeHead(404).end('{}')
    } else if (file !== undefined) {
      response.end(readFileSync(found.tarball))
    } else {
      response.setHeader('content-type', 'application/json').end(JSON.stringify(describe(found, url)))
    }
  })
  server.listen(0, '127.0.0.1')
  await once(server, 'listening')
  const url = `http://127.0.0.1:${server.address().port}`
  return {
    url,
    downloads,
    stop() {
      server.close()
      server.closeAllConnections()
    },
  }
}

function describe({ manifest, tarball }, url) {
  const integrity = `sha512-${createHash('sha512').update(readFileSync(tarball)).digest('base64')}`
  const dist = { tarball: `${url}/${manifest.name}/-/package.tgz`, integrity }
  return {
    name: manifest.name,
    'dist-tags': { latest: manifest.version },
    versions: { [manifest.version]: { ...manifest, dist } },
  }
}
