import { mkdir, readdir, readFile, stat, writeFile } from 'node:fs/promises'
import { buffer } from 'node:stream/consumers'
import * as tar from 'tar'
import { digest, failure, sample } from './support/observe.js'
import { temporaryDir } from './support/streams.js'

const content = Buffer.alloc(3_000_000, 'abc')

async function pack(options) {
  const cwd = await temporaryDir()
  await writeFile(`${cwd}/ä.bin`, content, { mode: 0o700 })
  return buffer(tar.create({ cwd, ...options }, ['ä.bin']))
}

async function unpack(bytes, options) {
  const cwd = `${await temporaryDir()}/inside`
  await mkdir(cwd)
  const file = `${await temporaryDir()}/archive.tar`
  await writeFile(file, bytes)
  await tar.extract({ cwd, file, ...options })
  return cwd
}

export default sample({
  async roundTrip() {
    const path = `${await unpack(await pack({ gzip: true }))}/ä.bin`
    return [digest(await readFile(path)), (await stat(path)).mode]
  },
  parentDirectory: async () => readdir(`${await unpack(await pack({ prefix: '..' }))}/..`),
  truncated: async () =>
    failure(unpack((await pack({ gzip: true })).subarray(0, 1000), { strict: true })),
  noArchive: () => failure(unpack(content.subarray(0, 2000), { strict: true })),
})
