import { get } from 'node:http'
import { brotliDecompressSync, createGunzip, gunzipSync } from 'node:zlib'
import compression from 'compression'
import express from 'express'
import { send } from './support/clients.js'
import { next, sample } from './support/observe.js'
import { serve } from './support/servers.js'

const page = 'Grüße '.repeat(50_000)
const serveWith = handler => serve(express().use(compression()).use(handler))

async function download(encoding, decode) {
  const url = await serveWith((_, response) => response.send(page))
  const { headers, bytes } = await send(url, { headers: { 'accept-encoding': encoding } })
  return [headers['content-encoding'], headers.vary, `${decode(bytes)}` === page]
}

export default sample({
  gzip: () => download('gzip', gunzipSync),
  brotli: () => download('br', brotliDecompressSync),
  async flushedEvent() {
    const url = await serveWith((_, response) => {
      response.type('text/event-stream').write('data: first\n\n')
      response.flush()
    })
    const response = await next(get(url, { headers: { 'accept-encoding': 'gzip' } }), 'response')
    return `${await next(response.on('error', () => {}).pipe(createGunzip()), 'data')}`
  },
})
