// A reporter for `node --test FILE` that prints the outcome of each test.
import { basename } from 'node:path'
import { inspect } from 'node:util'

/** @param {AsyncIterable<import('node:test/reporters').TestEvent>} events */
export default async function* report(events) {
  const file = basename(process.argv.at(-1))
  for await (const { type, data } of events) {
    if (type === 'test:stderr' || type === 'test:diagnostic') yield `${data.message.trimEnd()}\n`
    if (type !== 'test:pass' && type !== 'test:fail') continue
    const { error } = data.details
    if (error?.failureType === 'subtestsFailed' || (!error && data.details.type === 'suite')) continue
    const outcome = data.skip || data.todo ? 'skipped' : error ? 'failed' : 'passed'
    yield `outcome\t${outcome}\t${data.name.endsWith(`/${file}`) ? file : `${file}: ${data.name}`}\n`
    if (error) yield `${inspect(error.cause ?? error)}\n`
  }
  yield '\nall outcomes are reported\n'
}
