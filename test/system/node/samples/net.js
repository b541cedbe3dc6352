import { once } from 'node:events'
import net from 'node:net'
import { text } from 'node:stream/consumers'
import { lookupLocally } from './support/clients.js'
import { defer, failure, sample } from './support/observe.js'
import { host, listen } from './support/servers.js'
import { flood, temporaryDir } from './support/streams.js'

async function pair(options = {}) {
  const server = net.createServer(options)
  const client = net.connect({ host, port: await listen(server), ...options })
  defer(() => client.destroy())
  const [[accepted]] = await Promise.all([once(server, 'connection'), once(client, 'connect')])
  return { client, accepted }
}

export default sample({
  async halfOpen() {
    const { client, accepted } = await pair({ allowHalfOpen: true })
    client.end('question')
    await once(accepted.resume(), 'end')
    accepted.end('response')
    return text(client)
  },
  async reset() {
    const { client, accepted } = await pair()
    accepted.resetAndDestroy()
    return failure(text(client))
  },
  async idleTimeout() {
    const { client } = await pair()
    await once(client.setTimeout(50), 'timeout')
    return client.readyState
  },
  async endSendsEverything() {
    const { client, accepted } = await pair()
    client.end(Buffer.alloc(2 ** 24))
    return (await text(accepted)).length
  },
  async backPressure() {
    const { stream, outcome } = flood()
    stream.pipe((await pair()).client.on('error', () => {}))
    return outcome()
  },
  async addressInUse() {
    const path = `${await temporaryDir()}/socket`
    const first = net.createServer().listen(path)
    defer(() => first.close())
    await once(first, 'listening')
    return failure(once(net.createServer().listen(path), 'listening'))
  },
  async customLookup() {
    const port = await listen(net.createServer(socket => socket.end('found')))
    return text(net.connect({ host: 'name.test', port, lookup: lookupLocally }))
  },
  blockList() {
    const list = new net.BlockList()
    list.addSubnet('10.0.0.0', 8)
    list.addSubnet('fc00::', 7, 'ipv6')
    const addresses = ['::ffff:10.0.0.1', '::ffff:a00:1', 'fd00::1', 'fe00::1']
    return [list.check('10.1.1.1'), ...addresses.map(address => list.check(address, 'ipv6'))]
  },
  isIp: () => ['010.0.0.1', '1.2.3', '0x7f.0.0.1', '::1%lo', '1.2.3.4 ', '::1.2.3.4'].map(net.isIP),
})
