import { buffer } from 'node:stream/consumers'
import { promisify } from 'node:util'
import zlib from 'node:zlib'
import { failure, refusal, sample } from './support/observe.js'

const zeros = Buffer.alloc(2 ** 20)
const gzipped = zlib.gzipSync(zeros)
const limit = { maxOutputLength: 1000 }
const page = Array.from({ length: 5000 }, (_, index) => `line ${index * index}`).join('\n')

export default sample({
  gzipLimit: () => failure(() => zlib.gunzipSync(gzipped, limit)),
  asyncLimit: () => failure(promisify(zlib.unzip)(gzipped, limit)),
  brotliLimit: () =>
    failure(() => zlib.brotliDecompressSync(zlib.brotliCompressSync(zeros), limit)),
  truncated: () => failure(buffer(zlib.createGunzip().end(gzipped.subarray(0, -10)))),
  truncatedBrotli: () =>
    failure(() => zlib.brotliDecompressSync(zlib.brotliCompressSync(page).subarray(0, -10))),
  wrongChecksum: () =>
    failure(() => zlib.gunzipSync(Buffer.concat([gzipped.subarray(0, -8), Buffer.alloc(8)]))),
  twoMembers: () => zlib.gunzipSync(Buffer.concat([gzipped, gzipped])).length,
  missingDictionary: () =>
    failure(() => zlib.inflateSync(zlib.deflateSync('abc', { dictionary: Buffer.from('abc') }))),
  truncatedWebStream() {
    const stream = new Blob([gzipped.subarray(0, -10)]).stream()
    return refusal(buffer(stream.pipeThrough(new DecompressionStream('gzip'))))
  },
})
