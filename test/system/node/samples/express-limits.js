import { gzipSync } from 'node:zlib'
import express from 'express'
import { rateLimit } from 'express-rate-limit'
import helmet from 'helmet'
import { post, send } from './support/clients.js'
import { sample } from './support/observe.js'
import { serve } from './support/servers.js'

function serveWith(middleware) {
  const app = express().use(middleware)
  app.use((request, response) => response.json({ body: request.body, ip: request.ip }))
  app.use((error, _request, response, _next) => response.status(error.status).send(error.type))
  return serve(app)
}

async function postJson(body, headers) {
  const url = await serveWith(express.json({ limit: 1000 }))
  const { status, text } = await post(url, 'application/json', body, headers)
  return `${status} ${text}`
}

const large = JSON.stringify(['x'.repeat(5000)])

export default sample({
  declaredLength: () => postJson(large),
  chunked: () => postJson(large, { 'transfer-encoding': 'chunked' }),
  compressed: () => postJson(gzipSync(large), { 'content-encoding': 'gzip' }),
  truncatedGzip: () => postJson(gzipSync('[1]').subarray(0, -4), { 'content-encoding': 'gzip' }),
  invalidJson: () => postJson('{"a":'),
  prototypeKey: () => postJson('{"__proto__":{"admin":true}}'),
  async rateLimit() {
    const url = await serveWith(rateLimit({ limit: 1 }))
    return [(await send(url)).text, (await send(url)).status]
  },
  async securityHeaders() {
    return Object.keys((await send(await serveWith(helmet()))).headers).sort()
  },
})
