// The built site in a browser: tabs, search, the API references, and the link check of the build.

import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { mkdtemp, readFile, readdir, rm, writeFile } from 'node:fs/promises'
import { createServer } from 'node:http'
import { tmpdir } from 'node:os'
import { extname, join } from 'node:path'
import { after, afterEach, before, test } from 'node:test'
import { chromium } from 'playwright-core'

const SITE = new URL('../../target/site/', import.meta.url).pathname
const TYPES = { '.html': 'text/html', '.css': 'text/css', '.js': 'text/javascript', '.svg': 'image/svg+xml' }
const GUIDE = 'docs/guides/clients/writing.html'
const API = 'docs/reference/api'
const LANGUAGES = ['Python', 'Node.js', 'Rust', 'Erlang']
const PHONE = { viewport: { width: 390, height: 844 } }

/** The recommended calls. Each entry is a page and the anchors on it. */
const CALLS = {
  'python/hstreamdb.html': [
    ...['connect', 'Client.create_stream', 'Producer.append', 'Producer.append_many', 'Consumer.run_records'],
    ...['Client.stream_reader', 'Client.select', 'Client.query', 'Client.execute'],
  ],
  'python/hstreamdb/reports.html': ['CloseReport.failed'],
  'python/hstreamdb/sync.html': [
    ...['connect', 'SyncProducer.append', 'SyncProducer.append_many', 'SyncConsumer.run_records'],
    ...['SyncClient.stream_reader', 'SyncClient.select', 'SyncClient.query', 'SyncClient.execute'],
  ],
  'node/classes/hstreamdb.Producer.html': ['append', 'appendmany'],
  'node/classes/hstreamdb.Consumer.html': ['runrecords'],
  'node/classes/hstreamdb.HStreamClient.html': ['streamreader', 'select', 'query', 'execute'],
  'rust/hstreamdb/struct.Producer.html': ['method.append', 'method.append_many'],
  'rust/hstreamdb/struct.Consumer.html': ['method.run_records'],
  'rust/hstreamdb/struct.Client.html': ['method.stream_reader', 'method.select', 'method.query', 'method.execute'],
  'erlang/hstreamdb.html': ['append-3', 'append_many-2', 'stream_reader-3', 'query-3', 'execute-2'],
  'erlang/hstreamdb_consumer.html': ['start_link-1'],
}

/** Where each generator puts the text of the item with an anchor. */
const DOCUMENTATION = {
  python: (anchor) => `[id="${anchor}"] > .docstring`,
  node: (anchor) => `.tsd-member:has([id="${anchor}"]) .tsd-description > .tsd-comment`,
  rust: (anchor) => `summary:has([id="${anchor}"]) + .docblock`,
  erlang: (anchor) => `h3:has([name="${anchor}"]) + .spec + p`,
}

let server
let browser
/** Script errors, missing files, and requests to other origins. */
const faults = []

// The site is served below a path, as it would be beside other sites.
const url = (path) => `http://127.0.0.1:${server.address().port}/manual/${path}`

async function open(path, options = {}) {
  const page = await (await browser.newContext(options)).newPage()
  page.setDefaultTimeout(60_000)
  page.on('pageerror', (error) => faults.push(error.message))
  page.on('request', (request) => request.url().startsWith(url('')) || faults.push(request.url()))
  page.on('response', (response) => response.ok() || faults.push(response.url()))
  await page.goto(url(path))
  return page
}

const tab = (page, name) => page.getByRole('tab', { name }).first()
const shown = (page) =>
  page
    .locator('.languages')
    .first()
    .locator('[data-language]:visible')
    .evaluateAll((panels) => panels.map((panel) => panel.dataset.language))

before(async () => {
  server = createServer(async (request, response) => {
    const path = new URL(request.url, url('')).pathname.replace('/manual/', SITE)
    const content = path.startsWith(SITE) && (await readFile(path).catch(() => undefined))
    response.writeHead(content ? 200 : 404, { 'content-type': TYPES[extname(path)] ?? 'text/plain' })
    response.end(content || '')
  })
  await new Promise((resolve) => server.listen(0, '127.0.0.1', resolve))
  browser = await chromium.launch({
    executablePath: process.env.CHROMIUM,
    args: ['--host-resolver-rules=MAP * ~NOTFOUND,EXCLUDE 127.0.0.1', '--disable-background-networking'],
  })
})

afterEach(async () => {
  for (const context of browser.contexts()) await context.close()
  assert.deepEqual(faults.splice(0), [])
})

after(async () => {
  await browser?.close()
  server?.close()
})

test('each tab shows its language highlighted, and the choice holds on the next page', async () => {
  const page = await open(GUIDE)
  assert.deepEqual(await shown(page), ['Python'])
  for (const language of LANGUAGES) {
    await tab(page, language).click()
    assert.deepEqual(await shown(page), [language])
    await page.getByRole('tabpanel', { name: language }).locator('.hljs-string').first().waitFor()
  }
  await page.goto(url('docs/guides/clients/replaying.html'))
  assert.deepEqual(await shown(page), ['Erlang'])
})

test('the arrow keys move between tabs and do not turn the page', async () => {
  const page = await open(GUIDE)
  await tab(page, 'Python').focus()
  for (const [key, language] of Object.entries({ ArrowRight: 'Node.js', Home: 'Python', ArrowLeft: 'Erlang' })) {
    await page.keyboard.press(key)
    assert.deepEqual(await shown(page), [language])
    assert.equal(await page.locator('[aria-selected=true]:focus').innerText(), language)
  }
  assert.equal(page.url(), url(GUIDE))
})

test('all four languages are visible without JavaScript', async () => {
  assert.deepEqual(await shown(await open(GUIDE, { javaScriptEnabled: false })), LANGUAGES)
})

test('the search finds a guide', async () => {
  const page = await open('index.html?search=replay')
  await page.locator('#mdbook-searchresults a[href*="guides/clients/replaying.html"]').first().click()
  await page.waitForURL(/replaying\.html/)
})

test('a link to a source file shows the file', async () => {
  const page = await open('examples/index.html')
  await page.locator('main a[href$=".py.txt"]').first().click()
  await page.getByText('import hstreamdb').waitFor()
})

test('the navigation leads to each API reference, which leads back', async () => {
  const page = await open(`${API}/index.html`)
  const starts = { python: 'hstreamdb.html', node: 'index.html', rust: 'hstreamdb/index.html', erlang: 'index.html' }
  for (const [language, start] of Object.entries(starts)) {
    await page.locator(`nav .chapter a[href$="api/${language}/index.html"]`).click()
    await page.waitForURL(url(`${API}/${language}/${start}`))
    await page.getByRole('link', { name: 'Back to the manual' }).click()
    await page.waitForURL(url(`${API}/index.html`))
  }
})

for (const [path, anchors] of Object.entries(CALLS)) {
  test(`${path} documents the recommended calls`, async () => {
    const page = await open(`${API}/${path}`)
    for (const anchor of anchors) {
      // EDoc nests paragraphs, which leaves an empty one in front.
      const selector = DOCUMENTATION[path.split('/')[0]](anchor)
      const texts = await page.locator(`${selector}, ${selector}:empty + p`).allTextContents()
      assert.match(texts.join(''), /\w+ \w+ \w+/, `${anchor} has no documentation`)
    }
  })
}

test('the Erlang overview lists every public module', async () => {
  const overview = await readFile(join(SITE, API, 'erlang/index.html'), 'utf8')
  const modules = (await readdir(join(SITE, API, 'erlang'))).filter((name) => name.startsWith('hstreamdb'))
  for (const module of modules) assert.ok(overview.includes(`href="${module}"`), `overview.edoc lacks ${module}`)
})

test('pages are no wider than a phone', async () => {
  const page = await open('index.html', PHONE)
  for (const path of ['index.html', GUIDE, `${API}/python/hstreamdb.html`, `${API}/erlang/hstreamdb.html`]) {
    await page.goto(url(path))
    assert.ok((await page.evaluate(() => document.documentElement.scrollWidth)) <= PHONE.viewport.width, path)
  }
})

test('the link check rejects a missing page, anchor or image, and a link out of the site', async (context) => {
  const folder = await mkdtemp(join(tmpdir(), 'hstream-site-'))
  context.after(() => rm(folder, { recursive: true }))
  const broken = ['#gone', 'gone.html', 'gone.png', 'index.html#gone', join(SITE, 'index.html')]
  const links = [...broken, '#here', 'index.html#here', 'https://example.org/']
  const tags = links.map((link) => (link.endsWith('.png') ? `<img src="${link}">` : `<a href="${link}"></a>`))
  await writeFile(join(folder, 'index.html'), `<h1 id="here"></h1>${tags.join('')}`)
  const check = spawnSync('python3', ['-B', new URL('links.py', import.meta.url).pathname, folder], {
    encoding: 'utf8',
  })
  assert.equal(check.status, 1)
  const reported = check.stderr.trim().split('\n')
  assert.deepEqual(reported.map((line) => line.split(': ')[1]).sort(), broken.sort())
})
