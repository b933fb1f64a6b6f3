// Tests the client in web servers.
import assert from 'node:assert/strict'
import { once } from 'node:events'
import http from 'node:http'
import { text } from 'node:stream/consumers'
import { test } from 'node:test'

import express from 'express'
import fastify from 'fastify'

import { client, stored } from '../queue.mjs'

// Node's default accept queue holds 511 connections. The kernel can reset those that overflow it.
const LISTENER = { host: '127.0.0.1', port: 0, backlog: 2_000 }

/** Sends 1,000 requests at a time; each has to be answered with the id of its own record. */
async function storm(url, stream) {
  const ids = await Promise.all(
    Array.from({ length: 1_000 }, async (_, number) => {
      // `fetch` would limit the time for connecting.
      const sent = http.request(url, { method: 'POST', headers: { 'content-type': 'text/plain' } }).end(`${number}`)
      const [answer] = await once(sent, 'response')
      assert.equal(answer.statusCode, 201)
      return text(answer)
    }),
  )
  assert.equal(new Set(ids).size, 1_000)
  const numbers = (await stored(stream)).map(Number).sort((a, b) => a - b)
  assert.deepEqual(
    numbers,
    Array.from({ length: 1_000 }, (_, number) => number),
  )
}

test('handlers of Express await appends in a thousand parallel requests', async () => {
  await client.createStream('express')
  const producer = await client.producer('express')
  const app = express()
  app.post('/', express.text(), async (request, response) => {
    response.status(201).send(String(await producer.append(request.body)))
  })
  const listener = app.listen(LISTENER)
  await once(listener, 'listening')
  try {
    await storm(`http://127.0.0.1:${listener.address().port}`, 'express')
  } finally {
    listener.close()
    listener.closeAllConnections()
    await producer.close()
  }
})

test('handlers of Fastify await appends in a thousand parallel requests', async () => {
  await client.createStream('fastify')
  const producer = await client.producer('fastify')
  const app = fastify({ forceCloseConnections: true })
  app.post('/', async (request, reply) => reply.code(201).send(String(await producer.append(request.body))))
  try {
    await storm(await app.listen({ ...LISTENER }), 'fastify')
  } finally {
    await app.close()
    await producer.close()
  }
})
