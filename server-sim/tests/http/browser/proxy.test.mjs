// Pages in a browser that reaches the server through a reverse proxy, and pages of others that try to.

import assert from 'node:assert/strict'
import { createServer, request } from 'node:http'
import { after, before, test } from 'node:test'
import { launch, startServer } from './single.mjs'

const CONSOLE = 'console.example'
const OTHER = 'other.example'

let server
let browser
/** Where the server answers, as `127.0.0.1:PORT`. */
let own
const listening = []

/** @returns {Promise<number>} the port of a web server on this machine */
async function listen(answer) {
  const web = createServer(answer)
  await new Promise((resolve) => web.listen(0, '127.0.0.1', resolve))
  listening.push(web)
  return web.address().port
}

/** A reverse proxy in front of the server. `change` is what it does to the headers of a request. */
function proxy(change) {
  return listen((asked, answer) => {
    const [host, port] = own.split(':')
    const headers = change({ ...asked.headers })
    const passed = request({ host, port, method: asked.method, path: asked.url, headers }, (answered) => {
      answer.writeHead(answered.statusCode, answered.headers)
      answered.pipe(answer)
    })
    passed.on('error', () => answer.destroy())
    asked.pipe(passed)
  })
}

const streams = async () => (await (await fetch(`http://${own}/v1/streams`)).json()).map((each) => each.stream_name)

/** What a script of the page gets: a status, or 0 if the browser does not show the answer. */
const fromPage = (page, url, options) =>
  page.evaluate(
    ([url, options]) =>
      fetch(url, options)
        .then((answer) => answer.status)
        .catch(() => 0),
    [url, options],
  )

const creation = (name, kind) => ({
  method: 'POST',
  headers: { 'content-type': kind },
  body: JSON.stringify({ stream_name: name }),
})

before(async () => {
  server = await startServer(`--http-host=${CONSOLE}`)
  own = server.address
  browser = await launch(CONSOLE, OTHER)
})

after(async () => {
  await browser?.close()
  for (const web of listening) {
    web.closeAllConnections()
    web.close()
  }
  await server?.stop()
})

test('the console works behind proxies that pass the host on, and behind those that replace it', async () => {
  const proxies = {
    kept: (headers) => headers,
    replaced: (headers) => ({ ...headers, host: own, 'x-forwarded-host': headers.host }),
  }
  for (const [name, change] of Object.entries(proxies)) {
    const page = await browser.newPage()
    await page.goto(`http://${CONSOLE}:${await proxy(change)}/`)
    await page.getByText('serving').first().waitFor()
    assert.equal(await fromPage(page, '/v1/streams', creation(name, 'application/json')), 200, name)
    assert.equal(await fromPage(page, '/v1/streams', creation('form', 'text/plain')), 415, name)
    await page.goto(page.url() + '#/streams')
    await page.getByRole('link', { name, exact: true }).waitFor()
    await page.close()
  }
  assert.deepEqual(await streams(), ['kept', 'replaced'])
})

test('a page of another site reads nothing and changes nothing', async () => {
  const known = await streams()
  const port = await listen((_, answer) => answer.end('<!doctype html><title>other</title>'))
  const page = await browser.newPage()
  for (const site of [`http://${OTHER}:${port}/`, `http://127.0.0.1:${port}/`]) {
    await page.goto(site)
    assert.equal(await fromPage(page, `http://${own}/v1/streams`), 0, site)
    await fromPage(page, `http://${own}/v1/streams`, { ...creation('forged', 'text/plain'), mode: 'no-cors' })
  }
  // Its name now leads to the server, as DNS rebinding does it: for the browser this is one site.
  const answer = await page.goto(`http://${OTHER}:${own.split(':')[1]}/`)
  assert.equal(answer.status(), 403)
  assert.match(await answer.text(), /--http-host other\.example/)
  assert.equal(await fromPage(page, '/v1/streams'), 403)
  assert.equal(await fromPage(page, '/v1/streams', creation('forged', 'application/json')), 403)
  // A link may lead to the console.
  await page.goto(`http://${OTHER}:${port}/`)
  await page.evaluate((url) => location.assign(url), `http://${own}/`)
  await page.getByText('serving').first().waitFor()
  await page.close()
  assert.deepEqual(await streams(), known)
})
