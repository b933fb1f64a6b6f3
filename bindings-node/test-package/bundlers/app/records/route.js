// A route that appends the request body and responds with the record id.
import { connect } from 'hstreamdb'

let producer

async function open() {
  const client = await connect(process.env.HSTREAM_URL)
  await client.createStream('posted')
  return client.producer('posted')
}

export async function POST(request) {
  producer ??= open()
  const id = await (await producer).append(await request.text())
  return Response.json({ id })
}
