import KeepAliveAgent from 'agentkeepalive'
import { HttpProxyAgent } from 'http-proxy-agent'
import { HttpsProxyAgent } from 'https-proxy-agent'
import { byName, send } from './support/clients.js'
import { failure, sample } from './support/observe.js'
import {
  closedPort,
  host,
  serveBytes,
  serveOrigin,
  serveProxy,
  serveTls,
} from './support/servers.js'

export default sample({
  async plain() {
    const { url, requests } = await serveProxy()
    const agent = new HttpProxyAgent(url.replace('//', '//ann:secret@'))
    return [(await send(await serveOrigin(), { agent })).text, requests]
  },
  async tunnel({ tls }) {
    const { url, requests } = await serveProxy()
    const options = { agent: new HttpsProxyAgent(url), ca: tls.ca }
    return [(await send(byName(await serveTls(tls.server)), options)).text, requests]
  },
  async wrongNameInTunnel({ tls }) {
    const options = { agent: new HttpsProxyAgent((await serveProxy()).url), ca: tls.ca }
    return failure(send(byName(await serveTls(tls.otherName)), options))
  },
  async refusedTunnel({ tls }) {
    const proxy = await serveBytes('HTTP/1.1 407 Who are you\r\nContent-Length: 0\r\n\r\n')
    return (await send(await serveTls(tls.server), { agent: new HttpsProxyAgent(proxy) })).status
  },
  async deadProxy() {
    const agent = new HttpProxyAgent(`http://${host}:${await closedPort()}`)
    return failure(send(await serveOrigin(), { agent }))
  },
  async keepAliveTimeout() {
    const agent = new KeepAliveAgent({ timeout: 50 })
    return failure(send(`${await serveOrigin()}/silent`, { agent }))
  },
})
