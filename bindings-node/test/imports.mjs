// Checks for lint.sh that the sources have no import cycle. Imports of types count too.
import assert from 'node:assert/strict'
import { readFileSync, readdirSync } from 'node:fs'
import path from 'node:path'

import ts from 'typescript'

const sources = new URL('../ts/', import.meta.url)
/** @type {Set<string>} */
const checked = new Set()

/**
 * @param {string} file
 * @param {string[]} importers The chain of imports that leads to the file.
 */
function check(file, importers) {
  if (checked.has(file)) return
  const chain = [...importers, file]
  assert.ok(!importers.includes(file), `import cycle: ${chain.slice(chain.indexOf(file)).join(' -> ')}`)
  const { importedFiles } = ts.preProcessFile(readFileSync(new URL(file, sources), 'utf8'), true, true)
  for (const { fileName } of importedFiles) {
    if (/^\..*\.m?js$/.test(fileName)) check(path.join(path.dirname(file), fileName.replace(/js$/, 'ts')), chain)
  }
  checked.add(file)
}

for (const file of readdirSync(sources, { recursive: true })) {
  if (/\.m?ts$/.test(file)) check(file, [])
}
