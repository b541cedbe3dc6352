import { createPublicKey, generateKeyPairSync } from 'node:crypto'
import jwt from 'jsonwebtoken'
import { failure, sample } from './support/observe.js'

const message = error => error.message

function roundTrip(algorithm, { key, cert }) {
  return jwt.verify(jwt.sign({ sub: 'ann' }, key, { algorithm }), cert).sub
}

export default sample({
  hmac: () => jwt.sign({ sub: 'änn', iat: 1 }, 'secret'),
  rsa: ({ tls }) => [roundTrip('RS256', tls.rsa), roundTrip('PS384', tls.rsa)],
  ecdsa: ({ tls }) => roundTrip('ES256', tls.server),
  wrongCurve: ({ tls }) => failure(() => roundTrip('ES384', tls.server), message),
  expired: () => failure(() => jwt.verify(jwt.sign({ exp: 1 }, 'secret'), 'secret')),
  unsigned: () =>
    failure(() => jwt.verify(jwt.sign({}, null, { algorithm: 'none' }), 'secret'), message),
  publicKeyAsSecret({ tls }) {
    const pem = createPublicKey(tls.rsa.key).export({ type: 'spki', format: 'pem' })
    return failure(() => jwt.verify(jwt.sign({}, pem), pem), message)
  },
  shortKey() {
    const { privateKey } = generateKeyPairSync('rsa', { modulusLength: 1024 })
    return failure(() => jwt.sign({}, privateKey, { algorithm: 'RS256' }), message)
  },
})
