import Fastify from 'fastify'
import { post, send, statusLine } from './support/clients.js'
import { failure, sample } from './support/observe.js'
import { host, listen } from './support/servers.js'
import { failingStream } from './support/streams.js'

const schema = { body: { type: 'object', properties: { age: { type: 'integer' } } } }

async function build(options) {
  const app = Fastify({ bodyLimit: 1000, ...options })
  app.post('/', { schema }, async request => request.body)
  app.get('/silent', () => new Promise(() => {}))
  app.get('/failing', (_, reply) => reply.send(failingStream()))
  await app.ready()
  return { app, url: `http://${host}:${await listen(app.server)}` }
}

async function postJson(body) {
  const { status, text } = await post((await build()).url, 'application/json', body)
  return [status, JSON.parse(text).code ?? text]
}

export default sample({
  coercion: () => postJson('{"age":"7"}'),
  invalid: () => postJson('{"age":"seven"}'),
  bodyLimit: () => postJson(JSON.stringify({ a: 'x'.repeat(2000) })),
  prototypeKey: () => postJson('{"__proto__":{"admin":true}}'),
  connectionTimeout: async () =>
    failure(send(`${(await build({ connectionTimeout: 50 })).url}/silent`)),
  failingStream: async () => failure(send(`${(await build()).url}/failing`)),
  clientError: async () => statusLine((await build()).url, 'no request\r\n\r\n'),
  async inject() {
    const { app } = await build()
    return (await app.inject({ method: 'POST', url: '/', body: { age: 1 } })).json()
  },
})
