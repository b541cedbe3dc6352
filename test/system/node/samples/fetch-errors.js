import { failure, refusal, sample } from './support/observe.js'
import {
  closedPort,
  host,
  serveBytes,
  serveOrigin,
  serveTls,
  serveTruncated,
} from './support/servers.js'

const read = async (url, options) => (await fetch(url, options)).text()
const causeOf = action => failure(action, error => `${error.name} ${error.cause?.code}`)

export default sample({
  refused: async () => causeOf(read(`http://${host}:${await closedPort()}`)),
  reset: async () => causeOf(read(`${await serveOrigin()}/reset`)),
  truncated: async () => refusal(read(await serveTruncated())),
  truncatedChunks: async () =>
    refusal(
      read(await serveBytes('HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n1\r\na\r\n')),
    ),
  unknownCa: async ({ tls }) => causeOf(read(await serveTls(tls.server))),
  redirectLoop: async () => refusal(read(`${await serveOrigin()}/loop`)),
  forbiddenRedirect: async () =>
    refusal(read(`${await serveOrigin()}/loop`, { redirect: 'error' })),
  invalidUrl: () => causeOf(read('no url')),
  timeout: async () =>
    failure(read(`${await serveOrigin()}/silent`, { signal: AbortSignal.timeout(50) })),
  async abortDuringBody() {
    const controller = new AbortController()
    const response = await fetch(`${await serveOrigin()}/stalled`, { signal: controller.signal })
    controller.abort()
    return failure(response.text())
  },
  async message() {
    return failure(read(`http://${host}:${await closedPort()}`), error => [
      error.message === 'fetch failed',
    ])
  },
})
