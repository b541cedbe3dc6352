/** A program that opens and tries ports on request, as a function, a service or a plain process. */
export const probeSource = `
const dgram = require('node:dgram')
const net = require('node:net')
const typeOf = host => (host.includes(':') ? 'udp6' : 'udp4')
const received = []
const actions = {
  serve: ({ protocol, host, port = 0 }) => new Promise(resolve => {
    const server = protocol === 'tcp'
      ? net.createServer(client => client.on('error', () => {}).end('open'))
      : dgram.createSocket(typeOf(host), (text, from) => {
          received.push(String(text))
          server.send('open', from.port, from.address)
        })
    server.on('error', error => resolve(error.code))
    server[protocol === 'tcp' ? 'listen' : 'bind'](port, host, () => resolve(server.address().port))
  }),
  reach: ({ protocol, host, port, from, text = 'hello' }) => new Promise(resolve => {
    const client = protocol === 'tcp'
      ? net.connect({ host, port, localAddress: from })
      : dgram.createSocket(typeOf(host))
    const end = result => (resolve(result), protocol === 'tcp' ? client.destroy() : client.close())
    client.on('error', error => end(error.code === 'ECONNREFUSED' ? 'closed' : error.code))
    client.once(protocol === 'tcp' ? 'data' : 'message', bytes => end(String(bytes)))
    if (protocol === 'udp')
      client.connect(port, host, () =>
        client.send(text, error => error && end(error.code === 'EPERM' ? 'dropped' : error.code)))
  }),
  received: () => received,
}
const handle = async ({ action, ...target }) => JSON.stringify(await actions[action](target))
`

export const probeFunction = `${probeSource}\nmodule.exports = handle`

export const probeService = `${probeSource}
require('node:http').createServer(async (request, response) => {
  const body = Buffer.concat(await request.toArray())
  response.end(body.length === 0 ? 'up' : await handle(JSON.parse(body)))
}).listen(process.env.PORT)`

/** Reads a request from each line. */
export const probeProcess = `${probeSource}
require('node:readline').createInterface(process.stdin)
  .on('line', async line => console.log(await handle(JSON.parse(line))))`
