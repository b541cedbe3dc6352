import axios from 'axios'
import { send, setVariable } from './support/clients.js'
import { refusal, sample } from './support/observe.js'
import { host, serveOrigin, serveProxy, serveTls } from './support/servers.js'

/** Returns the requests that the proxy has received. */
async function withProxy(variable, action) {
  const { url, requests } = await serveProxy()
  setVariable(variable, url)
  await action()
  return { requests }
}

export default sample({
  fetch: () => withProxy('HTTP_PROXY', async () => fetch(await serveOrigin())),
  fetchOverTls: ({ tls }) =>
    withProxy('HTTPS_PROXY', async () => refusal(fetch(await serveTls(tls.server)))),
  http: () => withProxy('HTTP_PROXY', async () => send(await serveOrigin())),
  https: ({ tls }) =>
    withProxy('HTTPS_PROXY', async () => send(await serveTls(tls.server), { ca: tls.ca })),
  axios: () => withProxy('HTTP_PROXY', async () => axios(await serveOrigin())),
  axiosWithoutProxy: () =>
    withProxy('HTTP_PROXY', async () => axios(await serveOrigin(), { proxy: false })),
  noProxy() {
    setVariable('NO_PROXY', host)
    return withProxy('HTTP_PROXY', async () => fetch(await serveOrigin()))
  },
})
