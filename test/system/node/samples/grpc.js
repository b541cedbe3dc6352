import { promisify } from 'node:util'
import grpc from '@grpc/grpc-js'
import { defer, failure, sample } from './support/observe.js'
import { host } from './support/servers.js'

const same = bytes => bytes
const echo = {
  path: '/Test/Echo',
  requestSerialize: same,
  requestDeserialize: same,
  responseSerialize: same,
  responseDeserialize: same,
}
const Client = grpc.makeClientConstructor({ echo }, 'Test')
const respond = ({ request }, callback) => callback(null, request)
const status = error => grpc.status[error.code]

async function call(tls, { handler = respond, identity = tls.client, size = 3, ...options }) {
  const server = new grpc.Server({ 'grpc.max_receive_message_length': 2 ** 20 })
  server.addService({ echo }, { echo: handler })
  const ca = Buffer.from(tls.ca)
  const own = { private_key: Buffer.from(tls.server.key), cert_chain: Buffer.from(tls.server.cert) }
  const mutual = grpc.ServerCredentials.createSsl(ca, [own], true)
  const port = await promisify(server.bindAsync).call(server, `${host}:0`, mutual)
  defer(() => server.forceShutdown())
  const pair = [identity.key, identity.cert].map(text => Buffer.from(text))
  const client = new Client(`${host}:${port}`, grpc.credentials.createSsl(ca, ...pair), {
    'grpc.ssl_target_name_override': 'localhost',
  })
  defer(() => client.close())
  return (await promisify(client.echo).call(client, Buffer.alloc(size), options)).length
}

export default sample({
  mutualTls: ({ tls }) => call(tls, { size: 500_000 }),
  foreignClient: ({ tls }) => failure(call(tls, { identity: tls.stranger }), status),
  messageLimit: ({ tls }) => failure(call(tls, { size: 2 ** 21 }), status),
  deadline: ({ tls }) => failure(call(tls, { handler() {}, deadline: Date.now() + 100 }), status),
  status: ({ tls }) =>
    failure(call(tls, { handler: (_, callback) => callback({ code: 5, details: 'no' }) }), status),
})
