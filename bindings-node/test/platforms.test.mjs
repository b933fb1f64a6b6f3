// Tests that all lists of published platforms agree.
import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { test } from 'node:test'

import { platformManifests } from '../npm/pack.mjs'

const read = (file) => readFileSync(new URL(file, import.meta.url), 'utf8')

test('the loader and the release workflow list exactly the published platforms', () => {
  const packages = Object.values(platformManifests).map(({ name }) => name)
  const loaded = [...read('../ts/library.ts').matchAll(/require\('(.+)\/hstreamdb\.node'\)/g)].map(([, name]) => name)
  assert.deepEqual(loaded, packages)
  const released = [...read('../../.github/workflows/release.yml').matchAll(/platform: ([\w-]+), target: ([\w-]+)/g)]
  const platforms = Object.entries(JSON.parse(read('../npm/platforms.json')))
  assert.deepEqual(
    released.map(([, name, target]) => [name, target]),
    platforms.map(([name, { target }]) => [name, target]),
  )
})
