import { readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'

/** Changes one bit of the word's last byte, wherever a file of the store, or its WAL, has it. */
export function flip(dataDir: string, file: string, word: string, bit = 8): void {
  let hits = 0
  const dir = join(dataDir, 'store')
  for (const name of readdirSync(dir).filter(name => [file, `${file}-wal`].includes(name))) {
    const bytes = readFileSync(join(dir, name))
    for (let at = bytes.indexOf(word); at >= 0; at = bytes.indexOf(word, at + 1), hits++) {
      bytes.writeUInt8(bytes.readUInt8(at + word.length - 1) ^ bit, at + word.length - 1)
    }
    writeFileSync(join(dir, name), bytes, { flag: 'r+' })
  }
  if (hits === 0) throw new Error(`${file} does not contain ${word}`)
}
