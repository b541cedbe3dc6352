import * as jose from 'jose'
import { failure, refusal, sample } from './support/observe.js'
import { serveOrigin } from './support/servers.js'

const sign = (alg, key) => new jose.SignJWT({ sub: 'ann' }).setProtectedHeader({ alg }).sign(key)

async function verifyWith(alg) {
  const { privateKey, publicKey } = await jose.generateKeyPair(alg)
  const imported = await jose.importJWK(await jose.exportJWK(publicKey), alg)
  return (await jose.jwtVerify(await sign(alg, privateKey), imported)).payload.sub
}

async function decryptWith(alg, enc, options, change = token => token) {
  const { privateKey, publicKey } = await jose.generateKeyPair(alg, options)
  const token = await new jose.EncryptJWT({ sub: 'ann' })
    .setProtectedHeader({ alg, enc })
    .encrypt(publicKey)
  return (await jose.jwtDecrypt(change(token), privateKey)).payload.sub
}

export default sample({
  signatures: () => Promise.all(['ES256', 'ES512', 'PS256', 'EdDSA'].map(verifyWith)),
  rsaEncryption: () => decryptWith('RSA-OAEP-256', 'A256GCM'),
  keyAgreement: () => decryptWith('ECDH-ES+A128KW', 'A128CBC-HS256', { crv: 'X25519' }),
  changedTag: () =>
    failure(decryptWith('ECDH-ES', 'A256GCM', {}, token => token.slice(0, -22) + 'A'.repeat(22))),
  async remoteKeysTimeout() {
    const url = new URL(`${await serveOrigin()}/silent`)
    return failure(jose.createRemoteJWKSet(url, { timeoutDuration: 50 })({ alg: 'ES256' }))
  },
  pointOutsideCurve() {
    const coordinate = jose.base64url.encode(Buffer.alloc(32, 1))
    return refusal(
      jose.importJWK({ kty: 'EC', crv: 'P-256', x: coordinate, y: coordinate }, 'ES256'),
    )
  },
})
