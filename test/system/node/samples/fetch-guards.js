import dns from 'node:dns'
import { writeFile } from 'node:fs/promises'
import { setTimeout as sleep } from 'node:timers/promises'
import { byName, refuseLookup } from './support/clients.js'
import { defer, refusal, sample } from './support/observe.js'
import { serve, serveBytes, serveOrigin } from './support/servers.js'
import { temporaryDir } from './support/streams.js'

const read = async (url, options) => (await fetch(url, options)).text()
const wrongHash = { integrity: `sha256-${'A'.repeat(43)}=` }

async function fileUrl() {
  const path = `${await temporaryDir()}/private.txt`
  await writeFile(path, 'private')
  return `file://${path}`
}

export default sample({
  fileUrl: async () => refusal(read(await fileUrl())),
  redirectToFile: async () =>
    refusal(read(`${await serveOrigin()}/redirect?to=${await fileUrl()}`)),
  credentialsInUrl: async () => refusal(read((await serveOrigin()).replace('//', '//ann:secret@'))),
  integrity: async () => refusal(read(await serveOrigin(), wrongHash)),
  newlineInHeader: async () => refusal(read(await serveOrigin(), { headers: { a: '1\r\nb: 2' } })),
  bodyOfGet: async () => refusal(read(await serveOrigin(), { body: 'a' })),
  hugeHeader: async () =>
    refusal(read(await serveBytes(`HTTP/1.1 200 OK\r\nA: ${'a'.repeat(100_000)}\r\n\r\n`))),
  async credentialsAfterRedirect() {
    const url = `${await serveOrigin()}/redirect?to=${await serveOrigin()}`
    const headers = { authorization: 'a', cookie: 'b', 'proxy-authorization': 'c', other: 'd' }
    const echo = JSON.parse(await read(url, { headers }))
    return Object.keys(headers).filter(name => name in echo.headers)
  },
  async hostHeader() {
    const echo = JSON.parse(await read(await serveOrigin(), { headers: { host: 'other.test' } }))
    return echo.headers.host.split(':')[0]
  },
  async redirectLimit() {
    let requests = 0
    const url = await serve((_, response) => {
      requests += 1
      response.writeHead(302, { location: '/' }).end()
    })
    return [await refusal(read(url)), requests]
  },
  async repeatedRequests() {
    const methods = []
    const url = await serve((request, response) => {
      if (request.method === 'GET') return response.end('a connection to reuse')
      methods.push(request.method)
      request.socket.destroy()
    })
    for (const method of ['POST', 'PUT']) {
      await read(url)
      await sleep(200)
      await refusal(read(url, { method }))
    }
    return methods
  },
  async patchedLookup() {
    const { lookup } = dns
    const url = byName(await serveOrigin())
    defer(() => Object.assign(dns, { lookup }))
    dns.lookup = refuseLookup
    return refusal(read(url))
  },
  integrityOfRequest: async () => refusal(read(new Request(await serveOrigin(), wrongHash))),
})
