// Prints the results of Sequelize's everyday calls on the server at the given URL.
import { createRequire } from 'node:module'

const require = createRequire(new URL('../../../.setup/sequelize/', import.meta.url))
const { DataTypes, Op, Sequelize, col, fn } = require('sequelize')

const options = { logging: false, define: { timestamps: false } }
const database = new Sequelize(process.argv[2], { ...options, timezone: 'America/New_York' })
const Item = database.define('sq_item', {
  id: { type: DataTypes.INTEGER, primaryKey: true },
  name: { type: DataTypes.STRING(40), allowNull: false },
  unitPrice: { type: DataTypes.DECIMAL(8, 2), defaultValue: 0 },
  at: DataTypes.DATE,
  doc: DataTypes.JSONB,
})
const Line = database.define('sq_line', {
  itemId: { type: DataTypes.INTEGER, primaryKey: true },
  code: { type: DataTypes.TEXT, primaryKey: true },
  count: DataTypes.BIGINT,
})
Item.hasMany(Line, { foreignKey: 'itemId', constraints: false })

async function show(label, call) {
  const described = ({ name, fields, message, parent }) =>
    parent?.code.startsWith('23') ? [name, fields, parent.table, parent.constraint, parent.column] : message
  console.log(label, JSON.stringify(await call.catch(described)))
}

const order = ['id']
const doc = { color: 'red', size: 5, box: { open: true } }
await database.sync()
await show('create', Item.create({ id: 1, name: 'pen', unitPrice: 1.5, at: new Date('2024-07-01T02:30Z'), doc }))
await show('upsert new', Item.upsert({ id: 2, name: 'ink' }))
await show('upsert old', Item.upsert({ id: 2, name: 'blue ink', doc: { color: 'blue', size: 12 } }))
await show('duplicate', Item.create({ id: 1, name: 'other' }))
await show('not null', Item.create({ id: 9, name: null }, { validate: false }))
await show('update', Item.update({ id: 2, unitPrice: 4 }, { where: { id: 2 }, returning: true }))
await show('increment', Item.increment('unitPrice', { where: { id: 1 } }))
await show('findCreateFind', Item.findCreateFind({ where: { id: 3 }, defaults: { name: 'pad' } }))
for (const where of [
  { name: { [Op.iLike]: 'P%' } },
  { at: { [Op.lt]: fn('now') } },
  { 'doc.color': 'red' },
  { doc: { size: { [Op.gt]: 6 } } },
  { doc: { box: { open: true } } },
  { doc: { [Op.contains]: { size: 5 } } },
]) {
  await show('where', Item.findAndCountAll({ where, order }))
}

const lines = Array.from({ length: 5000 }, (_, n) => ({ itemId: (n % 2) + 1, code: `line ${n}`, count: n }))
const length = (rows) => rows.length
await show('bulkCreate', Line.bulkCreate(lines.slice(0, 3000)).then(length))
await show('bulk upsert', Line.bulkCreate(lines, { updateOnDuplicate: ['itemId', 'code', 'count'] }).then(length))
await show('duplicate pair', Line.create(lines[7]))
await show('sum', Line.sum('count'))
await show('destroy', Line.destroy({ where: { code: lines.slice(3).map((line) => line.code) } }))
await show('include', Item.findAll({ include: Line, order: ['id', [Line, 'code']], limit: 2 }))
await show('days', Item.findAll({ attributes: [[fn('date_trunc', 'day', col('at')), 'day']], order }))
await show(
  'describeTable',
  Item.describe().then((columns) => Object.entries(columns).sort()),
)
await show('showIndex', database.getQueryInterface().showIndex('sq_lines'))
await database.close()

const withOffset = new Sequelize(process.argv[2], { ...options, timezone: '+05:30' })
await show('offset', withOffset.query('SELECT at::text FROM sq_items WHERE id = 1', { plain: true }))
await withOffset.close()
