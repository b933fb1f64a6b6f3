// Checks the type declarations for lint.sh: every member is documented, and no type is `any` or internal.
import assert from 'node:assert/strict'
import { fileURLToPath } from 'node:url'

import ts from 'typescript'

const entry = fileURLToPath(new URL('../dist/index.d.ts', import.meta.url))
const ours = fileURLToPath(new URL('../dist/', import.meta.url))
/** Standard and private members, which need no documentation. */
const KNOWN = /^(name|toString|toJSON|#private|__@.*)$/

/** Internal types, which must not appear in the public API. */
const INTERNAL = /\b(Native\w+|Life)\b/

const program = ts.createProgram([entry], {
  target: ts.ScriptTarget.ES2022,
  lib: ['lib.es2022.d.ts', 'lib.esnext.disposable.d.ts'],
  module: ts.ModuleKind.Node16,
  types: ['node'],
  skipLibCheck: true,
})
const checker = program.getTypeChecker()
const source = program.getSourceFile(entry)
const isOurs = (symbol) => symbol.declarations?.some((node) => node.getSourceFile().fileName.startsWith(ours))
const hasText = (symbol) => symbol.getDocumentationComment(checker).length > 0
const isHidden = (symbol) => symbol.getJsDocTags(checker).some(({ name }) => name === 'hidden')
const silent = []
const loose = []
const internal = []
const exported = checker.getExportsOfModule(checker.getSymbolAtLocation(source))
assert.ok(exported.length > 60, `${exported.length} names`)
for (const found of exported) {
  const symbol = found.flags & ts.SymbolFlags.Alias ? checker.getAliasedSymbol(found) : found
  if (!hasText(symbol)) silent.push(symbol.name)
  const type = checker.getDeclaredTypeOfSymbol(symbol)
  for (const member of type.getProperties().filter((member) => isOurs(member) && !KNOWN.test(member.name))) {
    const name = `${symbol.name}.${member.name}`
    if (!hasText(member) && !isHidden(member)) silent.push(name)
    const shown = checker.typeToString(checker.getTypeOfSymbol(member), undefined, ts.TypeFormatFlags.NoTruncation)
    if (/(?<!")\bany\b/.test(shown)) loose.push(`${name}: ${shown}`)
    const flags = ts.getCombinedModifierFlags(member.valueDeclaration ?? member.declarations[0])
    if (flags & ts.ModifierFlags.Protected || INTERNAL.test(shown)) internal.push(name)
  }
  // Static members. A non-public constructor shows no parameters.
  if (!(symbol.flags & ts.SymbolFlags.Class)) continue
  const statics = checker.getTypeOfSymbol(symbol)
  const made = statics.getConstructSignatures().map((signature) => checker.signatureToString(signature))
  const own = statics.getProperties().filter(isOurs)
  const shown = own.map((member) => checker.typeToString(checker.getTypeOfSymbol(member)))
  if (INTERNAL.test([...made, ...shown].join())) internal.push(symbol.name)
}
assert.deepEqual({ silent, loose, internal }, { silent: [], loose: [], internal: [] })
