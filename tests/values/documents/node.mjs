// Appends the objects of the standard input, or prints the stored ones as JSON.
import { readFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { compileFunction } from 'node:vm'
import { connect, Decimal, InvalidArgumentError } from '../../../bindings-node/dist/index.js'

const { z } = createRequire(new URL('../../../bindings-node/', import.meta.url))('zod')

const [step, way] = process.argv.slice(2)
const codec = way === 'codec' ? z.object({ n: z.int(), writer: z.string(), v: z.unknown() }) : undefined

async function write(client) {
  for (const line of readFileSync(0, 'utf8').trimEnd().split('\n')) {
    try {
      await client.append('documents', compileFunction(`return ${line}`, ['Decimal'])(Decimal), { codec })
      console.log('stored')
    } catch (error) {
      if (!(error instanceof InvalidArgumentError)) throw error
      console.log(error.message)
    }
  }
}

function json(value) {
  if (typeof value === 'bigint' || value instanceof Decimal) return String(value)
  if (Array.isArray(value)) return `[${value.map(json)}]`
  if (value === null || Object.getPrototypeOf(value) !== Object.prototype) return JSON.stringify(value)
  return `{${Object.entries(value).map(([name, part]) => `${json(name)}:${json(part)}`)}}`
}

async function read(client) {
  for await (const batch of await client.streamReader('documents', { until: 'latest', codec })) {
    for (const record of batch) console.log(json(record.value))
  }
}

const client = await connect(process.env.HSTREAM_URL)
await { write, read }[step](client)
await client.close()
