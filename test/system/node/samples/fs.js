import { createReadStream, createWriteStream, readdir, readdirSync } from 'node:fs'
import fs from 'node:fs/promises'
import { text } from 'node:stream/consumers'
import { pipeline } from 'node:stream/promises'
import { promisify } from 'node:util'
import { failure, sample } from './support/observe.js'
import { temporaryDir } from './support/streams.js'

/** Runs the probe in a directory that has the file `a`, and the symbolic link `link` to it. */
const inDir = probe => async () => {
  const dir = await temporaryDir()
  await fs.writeFile(`${dir}/a`, '0123456789')
  await fs.symlink('a', `${dir}/link`)
  return probe(dir)
}

export default sample({
  exclusiveWrite: inDir(dir => failure(fs.writeFile(`${dir}/a`, '', { flag: 'wx' }))),
  exclusiveStream: inDir(dir =>
    failure(pipeline(['x'], createWriteStream(`${dir}/a`, { flags: 'wx' }))),
  ),
  exclusiveCopy: inDir(dir =>
    failure(fs.copyFile(`${dir}/link`, `${dir}/a`, fs.constants.COPYFILE_EXCL)),
  ),
  noFollow: inDir(dir => failure(fs.open(`${dir}/link`, fs.constants.O_NOFOLLOW))),
  nullByte: inDir(dir => failure(fs.readFile(`${dir}/a\0.png`))),
  removeDirectory: inDir(dir => failure(fs.rm(dir), error => error.code)),
  abort: inDir(dir =>
    failure(fs.readFile(`${dir}/a`, { signal: AbortSignal.abort() }), error => error.name),
  ),
  range: inDir(dir => text(createReadStream(`${dir}/a`, { start: 2, end: 4 }))),
  writeInPlace: inDir(async dir => {
    await pipeline(['ab'], createWriteStream(`${dir}/a`, { flags: 'r+', start: 2 }))
    await fs.writeFile(`${dir}/a`, 'X', { flag: 'r+' })
    return fs.readFile(`${dir}/a`, 'utf8')
  }),
  privateMode: inDir(async dir => {
    await pipeline(['x'], createWriteStream(`${dir}/b`, { mode: 0o600 }))
    return ((await fs.stat(`${dir}/b`)).mode & 0o777).toString(8)
  }),
  copyWithoutOverwriting: inDir(async dir => {
    await fs.writeFile(`${dir}/b`, 'kept')
    await fs.cp(`${dir}/a`, `${dir}/b`, { force: false })
    return fs.readFile(`${dir}/b`, 'utf8')
  }),
  fullDevice: () => failure(pipeline(['x'], createWriteStream('/dev/full'))),
  listingOrder: inDir(async dir => {
    for (const name of ['002', '010', '001', '003', 'B', 'ä'])
      await fs.writeFile(`${dir}/${name}`, '')
    const typed = await promisify(readdir)(dir, { withFileTypes: true })
    return [readdirSync(dir), await fs.readdir(dir), typed.map(entry => entry.name)]
  }),
})
