import { AsyncLocalStorage, createHook } from 'node:async_hooks'
import { execFile } from 'node:child_process'
import { pbkdf2 } from 'node:crypto'
import diagnostics from 'node:diagnostics_channel'
import dns from 'node:dns'
import { readFile } from 'node:fs'
import http from 'node:http'
import { gzip } from 'node:zlib'
import { connect, send } from './support/clients.js'
import { defer, sample } from './support/observe.js'
import { serveBytes, serveOrigin } from './support/servers.js'

const storage = new AsyncLocalStorage()

/** Returns the store that the callback of `start` sees. */
function storeIn(start, store = 'kept') {
  return new Promise(resolve =>
    storage.run(store, start, () => resolve(storage.getStore() ?? 'lost')),
  )
}

async function messagesOn(channel, action) {
  let count = 0
  const onMessage = () => count++
  diagnostics.subscribe(channel, onMessage)
  defer(() => diagnostics.unsubscribe(channel, onMessage))
  await action(await serveOrigin())
  return { count }
}

export default sample({
  timer: () => storeIn(done => setTimeout(done, 1)),
  file: () => storeIn(done => readFile('/dev/null', done)),
  zlib: () => storeIn(done => gzip('a', done)),
  crypto: () => storeIn(done => pbkdf2('a', 'b', 1, 8, 'sha256', done)),
  lookup: () => storeIn(done => dns.lookup('localhost', done)),
  program: () => storeIn(done => execFile('true', done)),
  thenable: () => storeIn(async done => done(await new Response('a').text())),
  async socket() {
    const url = await serveBytes('hello')
    return storeIn(done => connect(url).on('data', done).write('a'))
  },
  async reusedConnection() {
    const [url, agent] = [await serveOrigin(), new http.Agent({ keepAlive: true, maxSockets: 1 })]
    const get = done => http.get(url, { agent }, response => response.resume().on('end', done))
    return Promise.all([storeIn(get, 'first'), storeIn(get, 'second')])
  },
  async hooks() {
    const types = new Set()
    const hook = createHook({ init: (_, type) => types.add(type) }).enable()
    await storeIn(done => setTimeout(done, 1))
    hook.disable()
    return [types.has('PROMISE'), types.has('Timeout')]
  },
  httpChannel: () => messagesOn('http.server.request.start', send),
  fetchChannel: () => messagesOn('undici:request:create', fetch),
})
