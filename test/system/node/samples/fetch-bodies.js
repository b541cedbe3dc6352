import { Readable } from 'node:stream'
import { brotliCompressSync, gzipSync } from 'node:zlib'
import { defer, next, refusal, sample } from './support/observe.js'
import { serve, serveOrigin } from './support/servers.js'
import { failingStream, flood } from './support/streams.js'

const echo = async (url, options) => (await fetch(url, options)).json()
const streamed = stream => ({ method: 'POST', body: Readable.toWeb(stream), duplex: 'half' })

function serveEncoded(encoding, bytes) {
  return serve((_, response) => response.setHeader('content-encoding', encoding).end(bytes))
}

export default sample({
  async contentEncoding() {
    const response = await fetch(await serveEncoded('gzip', gzipSync('text')))
    return [await response.text(), response.headers.get('content-encoding')]
  },
  async twoEncodings() {
    const url = await serveEncoded('gzip, br', brotliCompressSync(gzipSync('text')))
    const response = await fetch(url)
    return [(await response.text()) === 'text', response.headers.get('content-encoding')]
  },
  async unknownEncoding() {
    const response = await fetch(await serveEncoded('compress', 'text'))
    return [await response.text(), response.headers.get('content-encoding')]
  },
  async lengthOfHead() {
    const headers = { 'content-encoding': 'gzip', 'content-length': 24 }
    const url = await serve((_, response) => response.writeHead(200, headers).end())
    return [(await fetch(url, { method: 'HEAD' })).headers.get('content-length')]
  },
  async typeOfText() {
    const { headers } = await echo(await serveOrigin(), { method: 'POST', body: 'a' })
    return headers['content-type'] ?? 'none'
  },
  async bodyAfterRedirect() {
    const url = `${await serveOrigin()}/redirect?to=/new&status=`
    const options = { method: 'POST', body: 'a' }
    const echoes = [await echo(`${url}303`, options), await echo(`${url}307`, options)]
    return echoes.map(({ method, body }) => `${method} ${body}`)
  },
  failingUpload: async () => refusal(echo(await serveOrigin(), streamed(failingStream()))),
  async downloadBackPressure() {
    const { stream, outcome } = flood()
    const { body } = await fetch(await serve((_, response) => stream.pipe(response)))
    const reader = body.getReader()
    await reader.read()
    defer(() => reader.cancel().catch(() => {}))
    return outcome()
  },
  async uploadBackPressure() {
    const { stream, outcome } = flood()
    fetch(await serve(() => {}), streamed(stream)).catch(() => {})
    return outcome()
  },
  async cancelClosesConnection() {
    let closed
    const url = await serve((_, response) => {
      closed = next(response, 'close')
      response.write('the beginning')
    })
    await (await fetch(url)).body.cancel()
    return closed.then(() => 'closed')
  },
  async cookies() {
    const url = await serve((_, response) => response.setHeader('set-cookie', ['a=1', 'b=2']).end())
    return (await fetch(url)).headers.getSetCookie()
  },
  async manyAtOnce() {
    const waiting = []
    const url = await serve((_, response) => {
      if (waiting.push(response) === 300) for (const one of waiting) one.end()
    })
    return (await Promise.all(Array.from({ length: 300 }, () => fetch(url)))).length
  },
  doubleSlash: async () => (await echo(`${await serveOrigin()}//a//b`)).url,
  async quoteInFileName() {
    const form = new FormData()
    form.set('file', new File(['content'], 'a".txt'))
    return (await new Response(form).formData()).get('file').name
  },
})
