// The console's views of queues and jobs, against one server with tokens.

import assert from 'node:assert/strict'
import { after, before, test } from 'node:test'
import { launch, startServer } from './single.mjs'

const MARKUP = '<img src=x onerror=alert(1)>'

let server
let browser
let page
const faults = []

async function open(token, path) {
  const context = await browser.newContext({ httpCredentials: { username: 'any', password: token } })
  page = await context.newPage()
  page.setDefaultTimeout(60_000)
  page.on('pageerror', (error) => faults.push(error.message))
  await page.goto(`http://${server.address}/#/${path}`)
}

async function call(method, path, body) {
  const headers = { authorization: 'Bearer admin', 'content-type': 'application/json' }
  const response = await fetch(`http://${server.address}/v1/${path}`, { method, headers, body: JSON.stringify(body) })
  assert.ok(response.ok, path)
  return response.json()
}

const row = (text) => page.getByRole('row').filter({ hasText: text })
const state = (name) => page.getByRole('link', { name, exact: true })
const click = (name) => page.locator('main').getByRole('button', { name, exact: true }).click()
const confirm = (name) => page.getByRole('dialog').getByRole('button', { name, exact: true }).click()

before(async () => {
  server = await startServer('--token=admin name=admin all', '--token=viewer name=viewer describe')
  browser = await launch()
  await call('POST', 'queues', { name: 'mail' })
  const due = Array.from({ length: 30 }, (_, number) => ({ data: `job ${number}.` }))
  await call('POST', 'streams/mail/records', [...due, { data: 'reminder', delay_ms: 86_400_000 }])
  const { jobs } = await call('GET', 'queues/mail/jobs')
  // Each dead letter needs a job of its own, because a cancellation ends all letters of a job.
  const dead = (reason, index) => {
    const origin = { 'dead-letter-subscription': 'mail', 'dead-letter-record-id': jobs[index].id }
    return { key: reason, data: reason, attributes: { ...origin, 'dead-letter-reason': reason } }
  }
  await call('POST', 'streams/mail-dead-letters/records', ['timeout', MARKUP, 'timeout'].map(dead))
})

after(async () => {
  await browser?.close()
  await server?.stop()
  assert.deepEqual(faults, [])
})

test('a token that only describes sees neither payloads nor actions', async () => {
  await open('viewer', 'queues/mail?state=dead')
  await row('may not read').nth(2).waitFor()
  assert.equal(await page.getByRole('button', { name: /Retry|Purge/ }).count(), 0)
})

test('jobs are paged and cancelled', async () => {
  await open('admin', 'queues')
  await row('mail').getByRole('link', { name: '30' }).click()
  await page.getByRole('link', { name: 'Next' }).click()
  await row('job 27.').getByRole('button', { name: 'Cancel' }).click()
  await confirm('Discard the job')
  await page.getByText('No worker has received it').waitFor()
  await state('Waiting 29').waitFor()
  await state('Scheduled 1').click()
  await row('reminder')
    .getByText(/in 2[34] h/)
    .waitFor()
})

test('dead jobs are grouped by reason, and one is retried', async () => {
  await open('admin', 'queues/mail?state=dead')
  await page.getByRole('link', { name: 'timeout 2' }).waitFor()
  await page.getByRole('link', { name: MARKUP }).click()
  await page.getByText('With this reason').waitFor()
  assert.equal(await page.locator('main img').count(), 0)
  await click('Retry')
  await state('Dead 2').waitFor()
  await state('Dead 2').click()
  await row('timeout').first().getByRole('button', { name: 'Cancel' }).click()
  await confirm('Discard the job')
  await state('Dead 1').waitFor()
})

test('a job in its back-off is listed as retrying with its error, and runs now', async () => {
  await call('POST', 'queues', { name: 'hooks', max_deliveries: 2, ack_timeout_seconds: 1, backoff_base_ms: 300_000 })
  await call('POST', 'streams/hooks/records', { data: 'webhook' })
  while ((await call('GET', 'subscriptions/hooks/status')).delayed_records === 0) {
    await call('POST', 'subscriptions/hooks/fetch', { wait_ms: 200 })
  }
  await open('admin', 'queues')
  await row('jobs keep failing').getByRole('link', { name: '1' }).click()
  await state('Scheduled 0').waitFor()
  await row('reached the ack timeout').getByRole('button', { name: 'Run now' }).click()
  await state('Waiting 1').waitFor()
})

test('a queue is paused, resumed with its limit, and purged', async () => {
  await call('PATCH', 'subscriptions/mail', { max_unacked_records: 7 })
  await open('admin', 'queues/mail')
  for (const action of ['Pause', 'Resume']) {
    await page.reload()
    await click(action)
    await confirm(action)
  }
  await page.getByText('Resumed the queue').waitFor()
  assert.equal((await call('GET', 'subscriptions/mail')).max_unacked_records, 7)
  await click('Purge')
  await page.getByLabel('to confirm').fill('mail')
  await confirm('Purge')
  await state('Scheduled 0').waitFor()
})
