import { constants } from 'node:crypto'
import { once } from 'node:events'
import net from 'node:net'
import { createSecureContext, createServer, connect as tlsConnect } from 'node:tls'
import { connect } from './support/clients.js'
import { defer, describe, failure, next, refusal, sample } from './support/observe.js'
import { host, listen } from './support/servers.js'

async function handshake(tls, serverOptions, options) {
  const greet = socket => socket.on('error', () => {}).write('hello')
  const port = await listen(createServer({ ...tls.server, ...serverOptions }, greet))
  const socket = tlsConnect({ host, port, ca: tls.ca, ...options })
  defer(() => socket.destroy())
  await once(socket, 'data')
  return socket
}

export default sample({
  async alpn({ tls }) {
    const socket = await handshake(
      tls,
      { ALPNProtocols: ['b', 'a'] },
      { ALPNProtocols: ['a', 'b'] },
    )
    return [socket.alpnProtocol, socket.getProtocol(), socket.authorized]
  },
  noCommonAlpn: ({ tls }) =>
    refusal(handshake(tls, { ALPNProtocols: ['a'] }, { ALPNProtocols: ['b'] })),
  async laxClientLearnsReason({ tls }) {
    const socket = await handshake(tls, tls.otherName, { rejectUnauthorized: false })
    return [socket.authorized, socket.authorizationError]
  },
  async cipherOfTls13({ tls }) {
    const socket = await handshake(tls, {}, { ciphers: 'TLS_CHACHA20_POLY1305_SHA256' })
    return socket.getCipher().name
  },
  noCommonCurve: ({ tls }) =>
    refusal(handshake(tls, { ecdhCurve: 'P-384' }, { ecdhCurve: 'X25519' })),
  secureOptions: ({ tls }) =>
    refusal(
      handshake(tls, { maxVersion: 'TLSv1.2' }, { secureOptions: constants.SSL_OP_NO_TLSv1_2 }),
    ),
  async finiteFieldCipher({ tls }) {
    const options = { ciphers: 'DHE-RSA-AES128-GCM-SHA256', maxVersion: 'TLSv1.2' }
    const socket = await handshake(tls, { ...tls.rsa, ...options, dhparam: 'auto' }, options)
    return socket.getCipher().name
  },
  signatureAlgorithms: ({ tls }) => refusal(handshake(tls, tls.rsa, { sigalgs: 'ECDSA+SHA256' })),
  async preSharedKey({ tls }) {
    const psk = Buffer.alloc(16, 1)
    const shared = { ciphers: 'PSK+HIGH', maxVersion: 'TLSv1.2' }
    const client = { pskCallback: () => ({ psk, identity: 'a' }), checkServerIdentity() {} }
    const server = { ...shared, pskCallback: () => psk }
    return (await handshake(tls, server, { ...shared, ...client })).getProtocol()
  },
  async handshakeTimeout({ tls }) {
    const server = createServer({ ...tls.server, handshakeTimeout: 50 })
    connect(`tls://${host}:${await listen(server)}`)
    return describe(await next(server, 'tlsClientError'))
  },
  async upgradeChecksName({ tls }) {
    const socket = net.connect(await listen(createServer(tls.otherName)), host)
    await once(socket, 'connect')
    return failure(once(tlsConnect({ socket, host: 'localhost', ca: tls.ca }), 'secureConnect'))
  },
  mismatchedKey: ({ tls }) =>
    failure(() => createSecureContext({ cert: tls.server.cert, key: tls.client.key })),
  securityLevel: () => typeof createSecureContext({ ciphers: 'DEFAULT@SECLEVEL=0' }),
})
