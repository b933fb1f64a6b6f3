// The console's actions, search, SQL editor and layout, against one server with tokens.

import assert from 'node:assert/strict'
import { createServer } from 'node:http'
import { after, before, test } from 'node:test'
import { until } from './cluster.mjs'
import { launch, startServer } from './single.mjs'

const MARKUP = '<img src=x onerror=alert(1)>'
const SOURCE = new URL('../../connectors/fixtures/source.py', import.meta.url).pathname

let server
let browser
let page
/** Script errors, violations of the content security policy, and requests to other origins. */
const faults = []

async function open(token, options = {}) {
  const context = await browser.newContext({ httpCredentials: { username: 'any', password: token }, ...options })
  const opened = await context.newPage()
  opened.setDefaultTimeout(60_000)
  opened.on('pageerror', (error) => faults.push(error.message))
  opened.on('console', (message) => message.text().includes('Content Security Policy') && faults.push(message.text()))
  opened.on('request', (request) => request.url().startsWith(url('')) || faults.push(request.url()))
  return opened
}

const url = (path) => `http://${server.address}/${path}`
const click = (name) => page.locator('main').getByRole('button', { name, exact: true }).click()
const confirm = (name) => page.getByRole('dialog').getByRole('button', { name, exact: true }).click()
const found = () => page.getByRole('list', { name: /Matching records/ }).locator('code')

async function call(method, path, body) {
  const headers = { authorization: 'Bearer admin', 'content-type': 'application/json' }
  const response = await fetch(url(`v1/${path}`), { method, headers, body: JSON.stringify(body) })
  return response.ok ? response.json() : response.status
}

async function runSql(statement) {
  await page.getByLabel('Statement', { exact: true }).fill(statement)
  await page.keyboard.press('Control+Enter')
}

before(async () => {
  const tokens = ['admin name=admin all', 'reader name=reader read:orders,copied', 'viewer name=viewer describe']
  const flags = tokens.map((token) => `--token=${token}`)
  server = await startServer(...flags, `--io-connector=source fixture python3 -B -S -E ${SOURCE}`)
  browser = await launch('other.example')
  page = await open('admin', { timezoneId: 'Asia/Kolkata' })
  await call('POST', 'streams', { stream_name: 'orders', shard_count: 2 })
  const order = (_, id) => ({ key: `k${id % 10}`, data: { id, note: id === 7 ? MARKUP : 'plain' } })
  await call('POST', 'streams/orders/records', [...Array.from({ length: 120 }, order), { key: 'k3', data: 'text' }])
  await call('POST', 'subscriptions', { subscription_id: 'billing', stream_name: 'orders', offset: 'LATEST' })
  await call('POST', 'sql', { sql: 'CREATE STREAM copied AS SELECT id FROM orders' })
})

after(async () => {
  await browser?.close()
  await server?.stop()
})

test('a queue is created and deleted with its streams', async () => {
  await page.goto(url('#/streams'))
  await click('Create queue')
  await page.getByLabel('Name', { exact: true }).fill('mail')
  await page.getByLabel('each key in order').check()
  await confirm('Create')
  await page.getByText('job queue, strict order').waitFor()
  await click('Delete')
  await page.getByLabel('to confirm').fill('mail')
  await confirm('Delete')
  await page.getByText('Deleted the queue').waitFor()
  assert.equal(await call('GET', 'streams/mail-dead-letters'), 404)
})

test('a stream is created, appended to, changed, trimmed and deleted', async () => {
  await page.goto(url('#/streams'))
  await click('Create stream')
  await page.getByLabel('Name', { exact: true }).fill('orders')
  await confirm('Create')
  await page.getByRole('dialog').getByRole('alert').getByText('orders').waitFor()
  await page.getByLabel('Name', { exact: true }).fill('trial')
  await page.getByLabel('Shards').fill('3')
  await confirm('Create')
  await page.getByRole('heading', { level: 1, name: 'trial' }).waitFor()
  assert.equal((await call('GET', 'streams/trial')).shard_count, 3)

  await click('Append')
  await page.getByLabel('Payload').fill('[12345678901234567890')
  await confirm('Append')
  await page.getByText('The payload is not JSON').waitFor()
  await page.getByLabel('Payload').fill('[12345678901234567890]')
  await page.getByLabel('Idempotency key').fill('once')
  await page.getByLabel('Deliver at').fill('2020-01-31T12:00')
  await confirm('Append')
  await page
    .getByRole('list', { name: /Newest records/ })
    .getByText('[12345678901234567890]')
    .waitFor()

  await click('Append')
  await page.getByLabel('Payload').fill('1')
  await page.getByLabel('Idempotency key').fill('once')
  await confirm('Append')
  await page.getByText('Skipped a duplicate').waitFor()

  await click('Retention')
  await page.getByLabel('Idempotency window', { exact: true }).fill('10')
  await page.getByLabel('Maximum age', { exact: true }).fill('7')
  const consent = page.getByLabel('Permanently delete')
  await consent.waitFor()
  await confirm('Change')
  assert.ok(await consent.evaluate((box) => box.validity.valueMissing), 'a lower limit needs consent')
  await consent.check()
  await confirm('Change')
  await page.getByText('7 days').waitFor()
  assert.equal((await call('GET', 'streams/trial')).backlog_duration, 7 * 86_400)
  assert.equal((await call('GET', 'streams/trial/storage')).idempotency_window_secs, 600)

  for (const answer of ['Cancel', 'Trim']) {
    assert.equal((await call('GET', 'streams/trial/records')).records.length, 1)
    await click('Trim')
    await page.getByText('Permanently deletes 0 records').waitFor()
    await page.getByRole('dialog').getByRole('combobox').selectOption('All records')
    await page.getByText('Permanently deletes 1 record ').waitFor()
    await confirm(answer)
  }
  await page.getByText('No records.').waitFor()

  await click('Delete')
  await page.getByLabel('to confirm').fill('tria')
  await confirm('Delete')
  assert.equal((await call('GET', 'streams/trial')).stream_name, 'trial')
  await page.getByLabel('to confirm').fill('trial')
  await confirm('Delete')
  await page.getByText('Deleted the stream trial.').waitFor()
  assert.equal(await call('GET', 'streams/trial'), 404)
})

test('a subscription becomes shared with strict order', async () => {
  await call('POST', 'streams', { stream_name: 'narrow' })
  await call('POST', 'subscriptions', { subscription_id: 'crowd', stream_name: 'narrow' })
  await page.goto(url('#/subscriptions/crowd'))
  await click('Share')
  await confirm('Share')
  await page.getByText('shared, strict order').waitFor()

  await call('DELETE', 'subscriptions/crowd')
  await call('DELETE', 'streams/narrow')
})

test('a trim of held records needs consent, and the holder shows its loss', async () => {
  await call('POST', 'streams', { stream_name: 'held', retention_bytes: 1 })
  await call('POST', 'subscriptions', { subscription_id: 'keeper', stream_name: 'held', hold_records: true })
  await call('POST', 'streams/held/records', [{ data: 'a' }, { data: 'b' }])
  await page.goto(url('#/streams/held'))
  await page.getByText('Held records exceed the size limit').waitFor()

  await click('Trim')
  await page.getByRole('dialog').getByRole('combobox').selectOption('All records')
  await page.getByText('Permanently deletes 2 records').waitFor()
  await confirm('Trim')
  await page.getByRole('dialog').getByRole('alert').getByText('subscription keeper').waitFor()
  await page.getByLabel('Delete held records too').check()
  await confirm('Trim')
  await page.getByRole('table', { name: 'Holders' }).getByRole('link', { name: 'keeper' }).click()
  await page.getByText('has removed 2 unread records').waitFor()

  await call('DELETE', 'subscriptions/keeper')
  await call('DELETE', 'streams/held')
})

test('records are found by key, time, condition and id', async () => {
  await page.goto(url('#/streams/orders'))
  await page.getByRole('link', { name: 'Find records' }).click()
  await click('Find')
  await page.getByText('50 records found so far').waitFor()
  await click('More')
  await page.getByText('100 records found so far').waitFor()
  await click('More')
  await page.getByText('Search complete: 121 records found').waitFor()

  await page.getByLabel('SQL condition').fill('id >= 10')
  await click('Find')
  await page.getByText('50 records found so far').waitFor()
  await click('More')
  await page.getByText('100 records found so far').waitFor()
  await click('More')
  await page.getByText('Search complete: 110 records found').waitFor()
  assert.equal(new Set(await found().allInnerTexts()).size, 110)
  await page.getByLabel('SQL condition').fill('')

  await page.getByLabel('Key', { exact: true }).fill('k3')
  await click('Find')
  await page.getByText('Search complete: 13 records found').waitFor()
  assert.equal(await found().last().innerText(), 'text')

  // The fields are in the browser's time zone.
  const local = (minutes) => new Date(Date.now() + (330 + minutes) * 60_000).toISOString().slice(0, 16)
  await page.getByLabel('From').fill(local(2))
  await click('Find')
  await page.getByText('Search complete: 0 records found').waitFor()
  await page.getByLabel('From').fill(local(-30))
  await page.getByLabel('Until').fill(local(2))
  await page.getByLabel('Key', { exact: true }).fill('k7')
  await page.getByLabel('SQL condition').fill("note LIKE '<%' OR id = 8 -- has another key")
  await click('Find')
  await page.getByText('Search complete: 1 record found').waitFor()
  await page.reload()
  assert.deepEqual(JSON.parse(await found().innerText()), { id: 7, note: MARKUP })
  assert.equal(await page.locator('main img').count(), 0)
  const target = await page
    .getByRole('list', { name: /Matching/ })
    .getByRole('link')
    .getAttribute('href')

  // A condition cannot end the statement, even with the help of the key.
  const forged = new URLSearchParams({ where: "note = '", key: ') EMIT CHANGES --' })
  await page.goto(url(`#/streams/orders/find?${forged}`))
  await page.locator('main').getByRole('alert').waitFor()
  await page.getByLabel('Record id').fill(target.split('/').at(-1))
  await click('Find')
  await page.locator('pre').getByText(MARKUP).waitFor()
})

test('the seek dialog shows how many records are redelivered or skipped', async () => {
  await page.goto(url('#/subscriptions/billing'))
  await click('Seek')
  await page.getByLabel('Continue at').selectOption('The oldest record')
  await page.getByText('Delivers 121 records again.').waitFor()
  assert.equal((await call('GET', 'subscriptions/billing/lag')).records, 0)
  await confirm('Seek')
  await page.locator('.facts').getByText('121 records').waitFor()
  await click('Seek')
  await page.getByLabel('Continue at').selectOption('The end of the stream')
  await page.getByText('Skips 121 records').waitFor()
  await page.keyboard.press('Escape')
  await page.getByRole('figure', { name: 'Lag' }).getByText('121', { exact: true }).waitFor()
})

test('an action whose preview fails cannot be confirmed', async () => {
  await page.goto(url('#/streams/orders'))
  await page.route(/trim-preview/, (route) => route.fulfill({ status: 503, body: 'unavailable' }), { times: 1 })
  await click('Trim')
  const trim = page.getByRole('dialog').getByRole('button', { name: 'Trim', exact: true })
  await page.getByRole('button', { name: 'Try again' }).waitFor()
  assert.ok(await trim.isDisabled())
  await confirm('Try again')
  await page.getByText('Permanently deletes').waitFor()
  assert.ok(await trim.isEnabled())
  await confirm('Cancel')
})

test('a stream lists its first subscriptions and links to the full list', async () => {
  for (const name of ['many', 'many-more']) await call('POST', 'streams', { stream_name: name })
  for (let number = 0; number <= 32; number += 1) {
    await call('POST', 'subscriptions', { subscription_id: `s${number}`, stream_name: number ? 'many' : 'many-more' })
  }
  await page.goto(url('#/streams/many'))
  await page.getByRole('link', { name: '27 more' }).click()
  await page.getByText('32 subscriptions').waitFor()
  await page.getByRole('link', { name: 's9', exact: true }).click()
  await page.getByRole('heading', { level: 1, name: 's9' }).waitFor()
  await click('Delete')
  await page.getByLabel('to confirm').fill('s9')
  await confirm('Delete')
  await page.getByText('Deleted the subscription s9.').waitFor()
  assert.equal(await call('GET', 'subscriptions/s9'), 404)
})

test('deleting a dead-letter stream needs confirmation, and its subscription shows the problem', async () => {
  for (const name of ['jobs', 'failed']) await call('POST', 'streams', { stream_name: name })
  const policy = { max_deliveries: 3, dead_letter_stream: 'failed' }
  await call('POST', 'subscriptions', { subscription_id: 'workers', stream_name: 'jobs', ...policy })
  await page.goto(url('#/streams/failed'))
  await page.getByRole('heading', { level: 1, name: 'failed' }).waitFor()
  await click('Delete')
  await page.getByRole('dialog').getByText('subscription workers').waitFor()
  await page.getByLabel('to confirm').fill('failed')
  await page.getByLabel('although it is a dead-letter stream').check()
  await confirm('Delete')
  await page.getByText('Deleted the stream failed.').waitFor()
  await page.goto(url('#/subscriptions/workers'))
  await page.getByText('stream failed was deleted; create it again').waitFor()
  await call('DELETE', 'subscriptions/workers')
  await call('DELETE', 'streams/jobs')
})

test('queries and connectors are paused and resumed, and a source stream is reset', async () => {
  await call('POST', 'connectors', {
    name: 'feed',
    type: 'source',
    target: 'fixture',
    config: { config: {}, interval: '1h' },
  })
  for (const [kind, path, paused] of [
    ['query', 'queries/copied', 'PAUSED'],
    ['connector', 'connectors/feed', 'STOPPED'],
  ]) {
    await page.goto(url(`#/${path}`))
    await click(`Pause ${kind}`)
    await until(`the ${kind} is paused`, async () => (await call('GET', path)).status === paused)
    await click(`Resume ${kind}`)
    await until(`the ${kind} runs`, async () => (await call('GET', path)).status === 'RUNNING')
  }
  const count = async () => (await call('GET', 'streams/feed_items/records?limit=1000')).records.length
  await until('the source has delivered', async () => (await count()) === 100)
  await click('Run now')
  await page.getByText(/Started a run|A run is in progress/).waitFor()
  await click('Reset a stream')
  await confirm('Reset')
  await until('the source has delivered again', async () => (await count()) === 200)
})

test('the SQL editor shows exact values and live rows, and asks before it drops', async () => {
  await page.goto(url('#/sql'))
  const results = page.getByRole('table', { name: 'Results' })
  await runSql(`SELECT 9007199254740993 AS big, '${MARKUP}"}' AS "<b>", NULL AS "1"`)
  await page.getByText('Done: 1 row.').waitFor()
  assert.deepEqual(await results.locator('thead th').allInnerTexts(), ['#', 'big', '<b>', '1'])
  assert.deepEqual(await results.locator('td').allInnerTexts(), ['9007199254740993', `${MARKUP}"}`, 'NULL'])
  assert.equal(await page.locator('main img, main b').count(), 0)
  await runSql('SELECT a.id FROM orders a CROSS JOIN feed_items b')
  await page.getByText('The first 500 rows are shown').waitFor()
  await runSql('SELECT id FROM orders')
  await page.getByText('Done: 120 rows.').waitFor()
  await page.locator('.warning').waitFor()
  await runSql('SELECT id FROM missing')
  await page.locator('main').getByRole('alert').getByText('missing').waitFor()

  assert.match(page.url(), /missing/)
  await runSql("CREATE SOURCE CONNECTOR c FROM unknown WITH (password = 'hunter2')")
  await page.locator('main').getByRole('alert').getByText('unknown').waitFor()
  assert.doesNotMatch(page.url(), /hunter2/)

  await runSql('SELECT n FROM many EMIT CHANGES')
  await page.getByText('Live: 0 rows').waitFor()
  await call(
    'POST',
    'streams/many/records',
    Array.from({ length: 600 }, (_, n) => ({ data: { n } })),
  )
  await page.getByText('Live: 600 rows, of which the newest 500').waitFor()
  assert.equal(await results.locator('td').first().innerText(), '599')
  await click('Stop')
  await page.getByText('Stopped after 600 rows').waitFor()

  await call('POST', 'streams', { stream_name: 'doomed' })
  for (const answer of ['Cancel', 'Run']) {
    assert.equal((await call('GET', 'streams/doomed')).stream_name, 'doomed')
    await runSql('/* tidy */ drop stream doomed')
    await confirm(answer)
  }
  await until('the stream is dropped', async () => (await call('GET', 'streams/doomed')) === 404)
})

test('an address of the manual opens, and requests name the defaults for nodes of release 1.0', async () => {
  await page.goto(url('?edition=2028#/sql'))
  const sent = page.waitForRequest(url('v1/sql'))
  await runSql('SELECT 7 / 2 AS half')
  assert.equal((await sent).headers()['x-hstream-edition'], '2028')
  await page.getByRole('table', { name: 'Results' }).getByRole('cell', { name: '3', exact: true }).waitFor()
})

test('the SQL editor shows resources as tables', async () => {
  await page.goto(url('#/sql'))
  const results = page.getByRole('table', { name: 'Results' })
  const cells = (name) =>
    results
      .getByRole('row')
      .filter({ has: page.getByRole('cell', { name, exact: true }) })
      .getByRole('cell')
  for (const [statement, title, name, expected] of [
    ['SHOW STREAMS', 'Shards', 'orders', ['orders', '1', 'unlimited', '2']],
    ['show queries;', 'Statement', 'copied', ['copied', 'RUNNING']],
    ['SHOW CONNECTORS', 'System', 'feed', ['feed', 'SOURCE', 'fixture']],
    ['DESCRIBE orders', 'Property', 'shardCount', ['shardCount', '2']],
  ]) {
    await runSql(statement)
    await results.locator('thead').getByText(title).waitFor()
    assert.deepEqual((await cells(name).allInnerTexts()).slice(0, expected.length), expected)
  }
  await cells('field note').first().waitFor()

  await call('POST', 'sql', { sql: "CREATE TABLE parts (id BIGINT PRIMARY KEY, label TEXT DEFAULT 'none')" })
  for (const [statement, name, expected] of [
    ['DESCRIBE parts', 'column id', 'BIGINT NOT NULL'],
    ['DESCRIBE parts', 'column label', 'TEXT (has a default)'],
    ['DESCRIBE parts', 'primary key', 'id'],
    ['DESCRIBE SELECT label AS title FROM parts', 'column title', 'TEXT'],
  ]) {
    await runSql(statement)
    await cells(name).getByText(expected, { exact: true }).waitFor()
  }
})

test('a change shows its outcome, and a table its rows and lineage', async () => {
  await call('POST', 'sql', { sql: 'CREATE VIEW part_count AS SELECT COUNT(*) AS n FROM parts' })
  await page.goto(url('#/sql'))
  await runSql(`INSERT INTO parts (id) VALUES ${Array.from({ length: 25 }, (_, id) => `(${id})`)}`)
  await page.getByText('Done: 25 rows changed.').waitFor()
  await runSql(`UPDATE parts SET label = 'where ${MARKUP}' RETURNING id`)
  await confirm('Run')
  await page.getByText('Done: 25 rows.').waitFor()

  await page.goto(url('#/tables'))
  await page.getByRole('link', { name: 'parts' }).click()
  await click('Next')
  await page.getByText('21–25 of 25 rows').waitFor()
  const cells = await page.getByRole('table', { name: 'Rows' }).locator('td').allInnerTexts()
  assert.deepEqual(cells.slice(0, 2), ['20', `where ${MARKUP}`])
  await page.getByRole('link', { name: /part_count.*Fed by table parts/ }).click()
  await page.getByRole('heading', { level: 1, name: 'part_count' }).waitFor()
  await page.goto(url('#/lineage'))
  await page.getByRole('link', { name: /feed_items.*Fed by source feed/ }).waitFor()
})

test('a search by condition shows the stored digits, and deleting a source names its queries', async () => {
  const text = '{"n":23958446825181076828,"tag":"x"}'
  await call('POST', 'streams', { stream_name: 'exact' })
  await call('POST', 'streams/exact/records', [{ data: text }, { data: '{"tag":"y"}' }])
  await page.goto(url(`#/streams/exact/find?${new URLSearchParams({ where: "tag = 'x'" })}`))
  await page.getByText('Search complete: 1 record found').waitFor()
  assert.equal(await found().innerText(), text)

  await call('POST', 'sql', { sql: 'CREATE VIEW tags AS SELECT tag, COUNT(*) AS n FROM exact GROUP BY tag' })
  await page.goto(url('#/streams/exact'))
  await page.getByRole('heading', { level: 1, name: 'exact' }).waitFor()
  await click('Delete')
  await page.getByRole('dialog').getByText('These queries read it: tags.').waitFor()
  await page.getByLabel('to confirm').fill('exact')
  await page.getByLabel('although it is the source of a query').check()
  await confirm('Delete')
  await page.getByText('Deleted the stream exact.').waitFor()
  await call('POST', 'sql', { sql: 'DROP VIEW tags' })
})

test('a list that the token hides is not called empty, and a refusal has its own status', async () => {
  const viewer = await open('viewer')
  await viewer.goto(url('#/connectors'))
  await viewer.getByText('No connectors that your token may see.').waitFor()
  await viewer.context().close()
  for (const [token, path, status] of [
    ['viewer', 'connectors/feed/log', 403],
    ['admin', 'connectors/missing/log', 404],
    ['reader', 'records/1-1-0', 404],
  ]) {
    const response = await fetch(url(`console/${path}`), { headers: { authorization: `Bearer ${token}` } })
    assert.equal(response.status, status, path)
  }
})

test('the page offers only the actions that the token allows', async () => {
  for (const [token, offered] of [
    ['reader', [[], ['Find records', 'Query'], ['Seek', 'Delete'], ['Query']]],
    ['viewer', [[], [], [], []]],
  ]) {
    const restricted = await open(token)
    for (const [index, actions] of offered.entries()) {
      const path = ['Streams', 'streams/orders', 'subscriptions/billing', 'queries/copied'][index]
      await restricted.goto(url(`#/${path.toLowerCase()}`))
      await restricted.getByRole('heading', { level: 1, name: path.split('/').at(-1) }).waitFor()
      assert.deepEqual(await restricted.locator('.heading .actions > *').allInnerTexts(), actions, `${token} ${path}`)
    }
    await restricted.getByText(`Signed in as ${token}.`).waitFor()
    await restricted.close()
  }
})

test('another site cannot act with the credentials of a signed-in browser', async () => {
  const site = createServer((_, answer) => answer.end('<!doctype html><title>other</title>'))
  await new Promise((resolve) => site.listen(0, '127.0.0.1', resolve))
  const other = await page.context().newPage()
  const drop = 'DROP STREAM copied'
  try {
    for (const host of ['other.example', '127.0.0.1']) {
      await other.goto(`http://${host}:${site.address().port}/`)
      const requests = [
        [url('v1/sql'), { method: 'POST', mode: 'no-cors', body: drop }],
        [url('v1/queries/copied/pause'), { method: 'POST', mode: 'no-cors' }],
        [url('v1/streams/orders/trim'), { method: 'POST', mode: 'no-cors', body: '{"before":"latest"}' }],
        [url('v1/subscriptions/billing'), { method: 'DELETE' }],
      ]
      await other.evaluate(
        (all) => Promise.allSettled(all.map(([to, options]) => fetch(to, { ...options, credentials: 'include' }))),
        requests,
      )
    }
    // A link fills the editor, and does not run the statement.
    await other.evaluate((to) => location.assign(to), url('#/sql?statement=PAUSE+QUERY+copied'))
    await other.getByText('Signed in as admin').waitFor()
    assert.equal(await other.getByLabel('Statement').inputValue(), 'PAUSE QUERY copied')
    assert.equal(await other.locator('.results').innerText(), '')
  } finally {
    await other.close()
    site.closeAllConnections()
    site.close()
  }
  assert.equal((await call('GET', 'streams/copied')).stream_name, 'copied')
  assert.equal((await call('GET', 'queries/copied')).status, 'RUNNING')
  assert.equal((await call('GET', 'subscriptions/billing/lag')).records, 121)
})

test('the subscription page says why it is stuck, and redrives its dead letters', async () => {
  for (const name of ['jobs', 'failed']) await call('POST', 'streams', { stream_name: name })
  const settings = { ack_timeout_seconds: 1, max_deliveries: 1, dead_letter_stream: 'failed', strict_order: true }
  await call('POST', 'subscriptions', { subscription_id: 'workers', stream_name: 'jobs', ...settings })
  await call('POST', 'streams/jobs/records', [{ key: 'poison', data: 'a' }])
  await until('the record is a dead letter', async () => {
    await call('POST', 'subscriptions/workers/fetch', { wait_ms: 200 })
    return (await call('GET', 'subscriptions/workers/status')).dead_letters === 1
  })
  await call('PATCH', 'subscriptions/workers', { ack_timeout_seconds: 600 })
  await call('POST', 'streams/jobs/records', Array(3).fill({ key: MARKUP, data: 'b' }))
  await call('POST', 'subscriptions/workers/fetch', { wait_ms: 10_000 })

  await page.goto(url('#/subscriptions/workers'))
  await page.locator('.lead').getByText(`holds back 2 records of key "${MARKUP}"`).waitFor()
  assert.equal(await page.locator('main img').count(), 0)
  await click('Redrive')
  await page.getByRole('dialog').getByText('1 dead letter').waitFor()
  await confirm('Redrive')
  await page.getByText('Returned 1 record to').waitFor()

  const viewer = await open('viewer')
  await viewer.goto(url('#/subscriptions/workers'))
  await viewer.getByText('holds back 2 records of its key').waitFor()
  assert.equal(await viewer.getByRole('button', { name: 'Redrive' }).count(), 0)
  await viewer.context().close()
  await call('DELETE', 'subscriptions/workers')
  for (const name of ['jobs', 'failed']) await call('DELETE', `streams/${name}`)
})

test('every view fits a phone, and charts follow the colour scheme', async () => {
  const phone = await open('admin', { viewport: { width: 360, height: 740 } })
  const views = [
    ['streams', 'table'],
    ['streams/orders', 'canvas'],
    ['streams/orders/find?key=k7', 'ol'],
    ['subscriptions', 'table'],
    ['subscriptions/billing', 'canvas'],
    ['queries/copied', 'pre'],
    ['connectors/feed', '.lead'],
    ['tables/parts', '.lineage'],
    ['lineage', 'svg'],
    ['sql', 'textarea'],
    ['', 'canvas'],
  ]
  for (const [path, content] of views) {
    await phone.goto('about:blank')
    await phone.goto(url(`#/${path}`))
    await phone.locator(`main ${content}`).first().waitFor()
    assert.ok(await phone.evaluate(() => document.documentElement.scrollWidth <= innerWidth), path)
  }
  const canvas = phone.getByRole('figure', { name: 'Records per second' }).locator('canvas')
  /** Whether the first line has the colour of links. */
  const hasAccent = (shown) => {
    const accent = getComputedStyle(document.querySelector('footer a')).color
    const { data } = shown.getContext('2d').getImageData(0, 0, shown.width, shown.height)
    return data.some((_, at) => at % 4 === 0 && `rgb(${data.slice(at, at + 3).join(', ')})` === accent)
  }
  for (const colorScheme of ['light', 'dark']) {
    await phone.emulateMedia({ colorScheme })
    await until(`the chart is drawn in ${colorScheme} colours`, () => canvas.evaluate(hasAccent))
  }
  assert.deepEqual(faults, [])
})
