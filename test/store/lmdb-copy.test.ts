import { expect, test } from 'bun:test'
import { join } from 'node:path'
import { LmdbRedis } from '../../src/store/redis/lmdb.ts'
import { temporaryDir } from './sample.ts'

function writeAll(rows: LmdbRedis, value: string): Promise<unknown> {
  const keys = ['\0', ...Array.from({ length: 4000 }, (_, at) => `key-${at}`)]
  const changes = new Map(keys.map(key => [key, value.repeat(500)]))
  return new Promise(resolve => rows.write(changes, resolve))
}

test('the first write to a copy may free many pages', async () => {
  using dir = temporaryDir()
  const original = new LmdbRedis(join(dir.path, 'original.mdb'))
  for (const value of 'abcd') await writeAll(original, value)
  await original.copyTo(join(dir.path, 'copy.mdb'))
  await original.close()
  const copy = new LmdbRedis(join(dir.path, 'copy.mdb'))
  expect(await writeAll(copy, 'e')).toBeUndefined()
  expect(copy.get('key-7')).toBe('e'.repeat(500))
  await copy.close()
}, 60_000)
