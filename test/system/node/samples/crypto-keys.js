import crypto from 'node:crypto'
import { failure, refusal, sample } from './support/observe.js'
import { host } from './support/servers.js'

const data = Buffer.from('text')

function signWith(type, options, hash = null) {
  const { privateKey, publicKey } = crypto.generateKeyPairSync(type, options)
  const signature = crypto.sign(hash, data, privateKey)
  return [data, Buffer.from('other')].map(one => crypto.verify(hash, one, publicKey, signature))
}

function agree(type) {
  const [one, other] = [crypto.generateKeyPairSync(type), crypto.generateKeyPairSync(type)]
  return crypto.diffieHellman({ privateKey: one.privateKey, publicKey: other.publicKey }).length
}

export default sample({
  p384: () => signWith('ec', { namedCurve: 'P-384' }, 'sha384'),
  secp256k1: () => signWith('ec', { namedCurve: 'secp256k1' }, 'sha256'),
  brainpool: () => signWith('ec', { namedCurve: 'brainpoolP256r1' }, 'sha256'),
  ed25519: () => signWith('ed25519'),
  ed448: () => signWith('ed448'),
  rsaPssKey: () => signWith('rsa-pss', { modulusLength: 1024 }, 'sha256'),
  dsa: () => signWith('dsa', { modulusLength: 1024 }, 'sha256'),
  x25519: () => agree('x25519'),
  x448: () => agree('x448'),
  smallDhGroup: () => crypto.getDiffieHellman('modp2').getPrime().length,
  wrongSaltLength({ tls }) {
    const padding = crypto.constants.RSA_PKCS1_PSS_PADDING
    const signature = crypto.sign('sha256', data, { key: tls.rsa.key, padding, saltLength: 8 })
    return [
      crypto.verify('sha256', data, { key: tls.rsa.cert, padding, saltLength: 32 }, signature),
    ]
  },
  wrongOaepLabel({ tls }) {
    const options = { key: tls.rsa.key, oaepHash: 'sha256' }
    const encrypted = crypto.publicEncrypt({ ...options, oaepLabel: data }, data)
    return refusal(() => crypto.privateDecrypt(options, encrypted))
  },
  wrongPassphrase({ tls }) {
    const encoding = { type: 'pkcs8', format: 'pem', cipher: 'aes-256-cbc', passphrase: 'secret' }
    const key = crypto.createPrivateKey(tls.rsa.key).export(encoding)
    const { asymmetricKeyType } = crypto.createPrivateKey({ key, passphrase: 'secret' })
    return refusal(() => crypto.createPrivateKey({ key, passphrase: asymmetricKeyType }))
  },
  invalidPem: () => failure(() => crypto.createPrivateKey('no key')),
  certificate({ tls }) {
    const [leaf, ca] = [tls.server.cert, tls.ca].map(pem => new crypto.X509Certificate(pem))
    const checks = [leaf.verify(ca.publicKey), leaf.verify(leaf.publicKey), leaf.checkIssued(ca)]
    return [
      ...checks,
      leaf.ca,
      leaf.subjectAltName,
      leaf.checkHost('other.test'),
      leaf.checkIP(host),
    ]
  },
})
