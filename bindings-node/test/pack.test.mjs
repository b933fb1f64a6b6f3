// Tests the parsing of the output of `npm pack`.
import assert from 'node:assert/strict'
import { test } from 'node:test'

import { packedFile } from '../npm/pack.mjs'

test('the answers of npm 11 and of npm 12 name the packed file', () => {
  const packed = { name: '@hstreamdb/server', filename: 'hstreamdb-server-1.2.3.tgz' }
  assert.equal(packedFile(JSON.stringify([packed])), packed.filename)
  assert.equal(packedFile(JSON.stringify({ [packed.name]: packed })), packed.filename)
})
