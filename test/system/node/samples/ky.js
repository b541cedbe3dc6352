import ky from 'ky'
import { failure, sample } from './support/observe.js'
import { serve, serveOrigin } from './support/servers.js'

const retry = { limit: 2, delay: () => 1 }

export default sample({
  timeout: async () => failure(ky(`${await serveOrigin()}/silent`, { timeout: 50, retry: 0 })),
  async retriesWithBody() {
    const bodies = []
    const url = await serve(async (request, response) => {
      bodies.push((await request.toArray()).join(''))
      response.writeHead(bodies.length < 3 ? 503 : 200).end()
    })
    await ky.put(url, { json: { a: 1 }, retry })
    return bodies
  },
  async errorBody() {
    const url = await serve((_, response) => response.writeHead(422).end('the reason'))
    return failure(ky(url), error => error.data)
  },
  async downloadProgress() {
    let bytes = 0
    const onDownloadProgress = progress => {
      bytes = progress.transferredBytes
    }
    await ky(`${await serveOrigin()}/large`, { onDownloadProgress }).arrayBuffer()
    return bytes
  },
  async form() {
    const body = new URLSearchParams({ a: 'ä b' })
    const echo = await ky.post(await serveOrigin(), { body }).json()
    return [echo.headers['content-type'], echo.body]
  },
})
