// The console page in a browser, over a cluster of three nodes.

import assert from 'node:assert/strict'
import { after, before, test } from 'node:test'
import { Cluster, until } from './cluster.mjs'
import { launch } from './single.mjs'

const MARKUP = '<img src=x onerror="document.title=\'run\'"><script>document.title="run"</script>'

let cluster
let browser
let page
let errors

before(async () => {
  cluster = await Cluster.start()
  browser = await launch()
  page = await browser.newPage()
  page.setDefaultTimeout(60_000)
  errors = []
  page.on('pageerror', (error) => errors.push(error.message))
  page.on('console', (message) => message.text().includes('Content Security Policy') && errors.push(message.text()))
})

after(async () => {
  await browser?.close()
  await cluster?.stop()
})

const append = (stream, ...data) =>
  cluster.call(
    2,
    'POST',
    `v1/streams/${stream}/records`,
    data.map((text) => ({ data: text, encoding: 'text' })),
  )

test('an empty server shows the command to create a stream', async () => {
  await page.goto(cluster.url(1))
  await page.getByText(/^hstream .*stream create hello$/).waitFor()
  await page.getByText('All 3 nodes are healthy').waitFor()
})

test('statistics and records update automatically, and stored markup stays text', async () => {
  await cluster.call(2, 'POST', 'v1/streams', { stream_name: 'orders' })
  await append('orders', MARKUP, 'user\u202egnp.exe', 'x'.repeat(100_000))
  // The node that serves the page is not the one that has stored them.
  const written = page.locator('.tile', { hasText: 'Written' }).locator('.figure')
  await until('the page shows traffic', async () => !(await written.innerText()).startsWith('0 '))
  await page.goto(cluster.url(1) + '#/streams/orders')
  await page.getByText(MARKUP).waitFor()
  await page.getByText('userU+202Egnp.exe').waitFor()
  await append('orders', 'a new one')
  await page.getByText('a new one').waitFor()
  assert.equal(await page.title(), 'Stream orders · HStream')
  assert.equal(await page.locator('main img, main script').count(), 0)
  const wider = await page.evaluate(() => document.documentElement.scrollWidth - innerWidth)
  assert.ok(wider <= 0, `a long line makes the page ${wider} pixels wider`)
})

test('keyboard navigation reaches a record and keeps the focus while the list changes', async () => {
  await page.goto(cluster.url(1) + '#/streams')
  await page.getByRole('link', { name: 'orders' }).waitFor()
  await page.keyboard.press('/')
  await page.keyboard.type('ORD')
  await page.waitForURL(/filter=ORD/)
  const focused = () => page.evaluate(() => document.activeElement?.textContent)
  for (let presses = 0; (await focused()) !== 'orders'; presses += 1) {
    assert.ok(presses < 20, 'the stream is reached with the Tab key')
    await page.keyboard.press('Tab')
  }
  // Another stream comes before it.
  await cluster.call(3, 'POST', 'v1/streams', { stream_name: 'a-ord' })
  await page.getByRole('link', { name: 'a-ord' }).waitFor()
  assert.equal(await focused(), 'orders')
  await page.keyboard.press('Enter')
  await page.getByRole('heading', { level: 1, name: 'orders' }).waitFor()
  await until('the heading is read out', async () => (await focused()) === 'orders')
  await page
    .getByRole('list', { name: /Newest records/ })
    .getByRole('link')
    .first()
    .press('Enter')
  await page.locator('pre').getByText('a new one').waitFor()
})

test('a query links to its streams and to its last dropped record', async () => {
  const sql = `CREATE STREAM late AS SELECT "${MARKUP.replaceAll('"', "'")}" AS line FROM orders;`
  await cluster.call(2, 'POST', 'v1/queries', { sql })
  await append('orders', 'no object')
  await page.goto(cluster.url(1) + '#/queries')
  await page.getByRole('link', { name: 'late' }).first().click()
  await page.locator('.lead').getByText('running').waitFor()
  await page.locator('pre').getByText(sql.slice(0, -1)).waitFor()
  await page.getByRole('link', { name: 'orders', exact: true }).waitFor()
  await page.getByRole('table', { name: 'Dropped records by reason' }).getByRole('link').click()
  await page.locator('pre').getByText('no object').waitFor()
  assert.equal(await page.locator('main img, main script').count(), 0)
})

test('the overview has the NATS peer, and the memory and CPU of every node', async () => {
  await page.goto(cluster.url(1))
  await page.getByRole('table', { name: 'NATS peers' }).getByText('current').waitFor()
  const rows = page.getByRole('table', { name: 'Cluster nodes' }).getByRole('row')
  await until('each node has both', async () => (await rows.filter({ hasText: /\d %.*\d [MG]B/ }).count()) === 3)
  await page.getByRole('figure', { name: 'Memory' }).getByText('Node 3').waitFor()
})

test('the overview has the findings with their remedies, and the storage view has the owners', async () => {
  await cluster.call(2, 'POST', 'v1/sql', { sql: 'PAUSE QUERY late' })
  await page.goto(cluster.url(1))
  const paused = page.getByRole('listitem').filter({ hasText: 'Query late is paused' })
  await paused.getByText('RESUME QUERY late').waitFor()
  await page.getByRole('link', { name: 'Storage' }).click()
  await page.getByRole('table', { name: 'Storage by owner' }).getByRole('link', { name: 'orders' }).click()
  await page.getByRole('heading', { level: 1, name: 'orders' }).waitFor()
})

test('a hidden page sends no requests', async () => {
  await page.goto(cluster.url(1) + '#/streams')
  await page.getByRole('link', { name: 'a-ord' }).waitFor()
  await page.evaluate(() => {
    Object.defineProperty(document, 'hidden', { configurable: true, get: () => window.isHidden })
    window.isHidden = true
  })
  // What was asked before is answered by then.
  await page.clock.install()
  await page.clock.runFor(20_000)
  let asked = 0
  page.on('request', () => (asked += 1))
  await page.clock.runFor(60_000)
  assert.equal(asked, 0)
  await page.evaluate(() => {
    window.isHidden = false
    document.dispatchEvent(new Event('visibilitychange'))
  })
  await until('it asks again', async () => asked > 0)
  await page.clock.resume()
})

test('a lost node is shown with its down time, and the page recovers after its own node restarts', async () => {
  await page.goto(cluster.url(1) + '#/streams')
  await cluster.kill(3)
  const alert = page.getByRole('alert')
  await alert.getByText(/Node 3 is down since \d\d:\d\d:\d\d/).waitFor()
  cluster.startNode(3)
  await alert.getByText('Node 3').waitFor({ state: 'detached' })
  await cluster.kill(1)
  await alert.getByText(/No response since \d\d:\d\d:\d\d/).waitFor()
  assert.ok(await page.getByRole('link', { name: 'orders' }).isVisible(), 'what was known stays')
  cluster.startNode(1)
  await alert.getByText('No response').waitFor({ state: 'detached' })
  assert.deepEqual(errors, [])
})
