import crypto from 'node:crypto'
import { digest, failure, refusal, sample } from './support/observe.js'

const hash = (name, options) => crypto.createHash(name, options).update('ä').digest('base64url')
const hex = bytes => Buffer.from(bytes).toString('hex')

export default sample({
  common: () => ['md5', 'sha1', 'sha512-256', 'sha3-256', 'ripemd160'].map(name => hash(name)),
  blake2: () => [hash('blake2b512'), hash('blake2s256')],
  shake: () => hash('shake256', { outputLength: 8 }),
  sm3: () => hash('sm3'),
  hmacSha3: () => crypto.createHmac('sha3-256', 'key').update('ä').digest('hex'),
  loneSurrogate: () => digest('a\ud800b'),
  latin1Input: () => crypto.createHash('md5').update('ä€', 'latin1').digest('hex'),
  derivations: () => [
    hex(crypto.pbkdf2Sync('ä', 'salt', 10, 16, 'sha512')),
    hex(crypto.scryptSync('ä', 'salt', 16, { N: 16 })),
    hex(crypto.hkdfSync('sha256', 'key', 'salt', 'info', 16)),
  ],
  scryptMemoryLimit: () => failure(() => crypto.scryptSync('a', 'salt', 16, { N: 2 ** 20 })),
  unequalLengths: () => failure(() => crypto.timingSafeEqual(Buffer.alloc(1), Buffer.alloc(2))),
  secondDigest() {
    const used = crypto.createHash('sha256')
    used.digest()
    return failure(() => used.digest())
  },
  async webCryptoGuards() {
    const { subtle } = crypto.webcrypto
    const key = await subtle.generateKey({ name: 'AES-GCM', length: 256 }, false, ['decrypt'])
    const algorithm = { name: 'AES-GCM', iv: Buffer.alloc(12) }
    return [
      await refusal(subtle.exportKey('raw', key)),
      await refusal(subtle.encrypt(algorithm, key, Buffer.alloc(1))),
      await failure(subtle.decrypt(algorithm, key, Buffer.alloc(32)), error => error.name),
    ]
  },
})
