/** What Cloudflare Workers add to Web Crypto. */
import type { Hash } from 'node:crypto'
import { defineLazily } from './lazy-property.ts'

type Algorithm = string | { readonly name: string }
type Data = string | ArrayBuffer | NodeJS.ArrayBufferView

/** Loading it would add to the cold start of every Worker. */
const nodeCrypto = () => require('node:crypto') as typeof import('node:crypto')

export function extendCrypto(): void {
  const { subtle } = crypto
  const standardDigest = subtle.digest.bind(subtle) as (...args: unknown[]) => Promise<ArrayBuffer>
  Object.assign(subtle, {
    timingSafeEqual: (a: Uint8Array, b: Uint8Array) => nodeCrypto().timingSafeEqual(a, b),
    digest: (algorithm: Algorithm, data: Data) =>
      nameOf(algorithm) === 'MD5' ? md5Of(data) : standardDigest(algorithm, data),
  })
  defineLazily(crypto, 'DigestStream', digestStreamClass)
}

function nameOf(algorithm: Algorithm): string {
  return String(Object(algorithm).name ?? algorithm).toUpperCase()
}

async function md5Of(data: Data): Promise<ArrayBuffer> {
  return resultOf(nodeCrypto().createHash('md5').update(updateOf(data)))
}

function updateOf(data: Data): string | NodeJS.ArrayBufferView {
  return data instanceof ArrayBuffer ? new Uint8Array(data) : data
}

function resultOf(hash: Hash): ArrayBuffer {
  return new Uint8Array(hash.digest()).buffer
}

function digestStreamClass() {
  return class DigestStream extends WritableStream<Data> {
    readonly digest: Promise<ArrayBuffer>
    readonly #written: { bytes: number }

    constructor(algorithm: Algorithm) {
      const name = nameOf(algorithm)
      if (!/^(?:MD5|SHA-(?:1|256|384|512))$/.test(name))
        throw new DOMException(`Unrecognized digest algorithm: ${name}`, 'NotSupportedError')
      const hash = nodeCrypto().createHash(name.replace('-', ''))
      const written = { bytes: 0 }
      let resolve: (digest: ArrayBuffer) => void
      let reject: (reason: unknown) => void
      // Node 20 has no `Promise.withResolvers`.
      const digest = new Promise<ArrayBuffer>((...settlers) => {
        ;[resolve, reject] = settlers
      })
      // The writer gets the error too, and nothing has to wait for the digest.
      digest.catch(() => undefined)
      super({
        write(chunk) {
          try {
            hash.update(updateOf(chunk))
            written.bytes += Buffer.byteLength(chunk)
          } catch (error) {
            reject(error)
            throw error
          }
        },
        close: () => resolve(resultOf(hash)),
        abort: reason => reject(reason),
      })
      this.digest = digest
      this.#written = written
    }

    get bytesWritten(): bigint {
      return BigInt(this.#written.bytes)
    }
  }
}
