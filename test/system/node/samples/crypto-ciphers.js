import { createCipheriv, createDecipheriv } from 'node:crypto'
import { failure, sample } from './support/observe.js'

const key = Buffer.alloc(32, 1)
const nonce = Buffer.alloc(12, 2)

function encrypt(name, keyLength, ivLength, options) {
  const cipher = createCipheriv(
    name,
    Buffer.alloc(keyLength, 1),
    Buffer.alloc(ivLength, 2),
    options,
  )
  return Buffer.concat([cipher.update('sixteen bytes ab'), cipher.final()]).toString('hex')
}

function decryptGcm(changeTag, options) {
  const cipher = createCipheriv('aes-256-gcm', key, nonce)
  const encrypted = Buffer.concat([cipher.update('text'), cipher.final()])
  const decipher = createDecipheriv('aes-256-gcm', key, nonce, options)
  const tag = changeTag(cipher.getAuthTag())
  if (tag !== undefined) decipher.setAuthTag(tag)
  return `${decipher.update(encrypted)}${decipher.final()}`
}

const tagged = { authTagLength: 16 }

export default sample({
  aes: () => ['cbc', 'ctr', 'ofb', 'gcm'].map(mode => encrypt(`aes-256-${mode}`, 32, 16)),
  aesCfb: () => encrypt('aes-256-cfb', 32, 16),
  aesCfb8: () => encrypt('aes-256-cfb8', 32, 16),
  aesCcm: () => encrypt('aes-256-ccm', 32, 12, tagged),
  aesOcb: () => encrypt('aes-256-ocb', 32, 12, tagged),
  aesKeyWrap: () => encrypt('id-aes256-wrap', 32, 8),
  chaCha: () => encrypt('chacha20-poly1305', 32, 12, tagged),
  camellia: () => encrypt('camellia-256-cbc', 32, 16),
  tripleDes: () => encrypt('des-ede3-cbc', 24, 8),
  correctTag: () => decryptGcm(tag => tag),
  wrongTag: () => failure(() => decryptGcm(() => Buffer.alloc(16))),
  missingTag: () => failure(() => decryptGcm(() => undefined)),
  shortTag: () => failure(() => decryptGcm(tag => tag.subarray(0, 4), tagged)),
  wrongKeyLength: () => failure(() => encrypt('aes-256-cbc', 16, 16)),
  wrongIvLength: () => failure(() => encrypt('aes-256-cbc', 32, 8)),
  wrongPadding() {
    const decipher = createDecipheriv('aes-256-cbc', key, Buffer.alloc(16))
    decipher.update(Buffer.alloc(16))
    return failure(() => decipher.final())
  },
})
