// The declared columns of a stream or a table.

import { element } from './elements.js'
import { table } from './table.js'
import { stored } from './text.js'

/** @import { DeclaredColumn } from './answers.js' */

/** @param {DeclaredColumn[]} declared */
export function columns(declared) {
  if (declared.length === 0) return null
  return [
    element('h2', {}, 'Columns'),
    table(
      'Columns',
      [
        { title: 'Name', cell: (/** @type {DeclaredColumn} */ { name }) => stored(name) },
        { title: 'Type', cell: (column) => element('code', {}, column.data_type) },
        { title: 'Constraint', cell: (column) => (column.is_key ? 'primary key' : column.not_null ? 'not null' : '') },
      ],
      declared,
      ({ name }) => name,
    ),
  ]
}
