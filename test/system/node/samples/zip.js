import { buffer } from 'node:stream/consumers'
import { promisify } from 'node:util'
import { ZipArchive } from 'archiver'
import yauzl from 'yauzl'
import { digest, failure, next, sample } from './support/observe.js'
import { flood } from './support/streams.js'

async function pack(source) {
  const archive = new ZipArchive().append(source, { name: 'ä.txt' })
  const [bytes] = await Promise.all([buffer(archive), archive.finalize()])
  return bytes
}

async function unpack(bytes) {
  const zip = await promisify(yauzl.fromBuffer)(bytes)
  const entry = await next(zip, 'entry')
  const content = await buffer(await promisify(zip.openReadStream).call(zip, entry))
  return [entry.fileName, entry.crc32, digest(content)]
}

const content = Buffer.alloc(3_000_000, 'abc')

export default sample({
  roundTrip: async () => unpack(await pack(content)),
  async understatedSize() {
    const bytes = await pack(content)
    const sizeOffset = bytes.lastIndexOf('PK\x01\x02') + 24
    bytes.writeUInt32LE(100, sizeOffset)
    return failure(unpack(bytes), error => error.message.split('.')[0])
  },
  truncated: async () => failure(unpack((await pack(content)).subarray(0, -30))),
  backPressure() {
    const { stream, outcome } = flood()
    new ZipArchive({ store: true }).append(stream, { name: 'a' })
    return outcome()
  },
})
