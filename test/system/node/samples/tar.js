import { once } from 'node:events'
import { mkdir, readdir, readFile, stat, writeFile } from 'node:fs/promises'
import * as tar from 'tar'
import { digest, failure, sample } from './support/observe.js'
import { temporaryDir } from './support/streams.js'

const content = Buffer.alloc(3_000_000, 'abc')

async function pack(options) {
  const cwd = await temporaryDir()
  await writeFile(`${cwd}/ä.bin`, content, { mode: 0o700 })
  return tar.create({ cwd, ...options }, ['ä.bin']).concat()
}

async function unpack(bytes, options) {
  const cwd = `${await temporaryDir()}/inside`
  await mkdir(cwd)
  await once(tar.extract({ cwd, ...options }).end(bytes), 'close')
  return cwd
}

export default sample({
  async roundTrip() {
    const path = `${await unpack(await pack({ gzip: true }))}/ä.bin`
    return [digest(await readFile(path)), (await stat(path)).mode]
  },
  parentDirectory: async () => readdir(`${await unpack(await pack({ prefix: '..' }))}/..`),
  truncated: async () =>
    failure(unpack((await pack({ gzip: true })).subarray(0, 1000), { strict: true, sync: true })),
  noArchive: () => failure(unpack(content.subarray(0, 2000), { strict: true })),
})
