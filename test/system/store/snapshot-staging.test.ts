/** The receipt of a snapshot, killed by strace at each of its system calls. */

import { describe, expect, test } from 'bun:test'
import { spawnSync } from 'node:child_process'
import { createHash } from 'node:crypto'
import { existsSync, mkdirSync, readdirSync, readFileSync, renameSync } from 'node:fs'
import { join } from 'node:path'
import { compileFixture } from '../../store/compile-fixture.ts'
import { temporaryDir } from '../../store/sample.ts'
import { prepareSnapshot } from '../../store/snapshot/staging-setup.ts'
import { killedAtEachStep, strace } from './strace.ts'

const receiver = await compileFixture('receiver')

describe('a received snapshot', () => {
  test('is either absent or complete after a kill at any step', async () => {
    using dir = temporaryDir()
    const { taken } = await prepareSnapshot(dir.path)
    const path = join(dir.path, taken.name)
    renameSync(taken.path, path)
    const seen = new Set<boolean>()
    const empty = join(dir.path, 'empty')
    mkdirSync(empty)
    for (const own of killedAtEachStep(empty, own => [receiver, own, path])) {
      const finalPath = join(own, 'staged', taken.name)
      seen.add(existsSync(finalPath))
      if (existsSync(finalPath)) expect(sha256Of(finalPath)).toBe(taken.sha256)
      const again = spawnSync(receiver, [own, path, taken.name], {
        encoding: 'utf8',
      })
      expect([again.stdout, again.stderr]).toEqual([`staged ${taken.name}\n`, ''])
      expect(readdirSync(join(own, 'staged'))).toEqual([taken.name])
    }
    expect(seen.size).toBe(2)
  })

  test('is flushed before it gets its final name', async () => {
    using dir = temporaryDir()
    const { taken } = await prepareSnapshot(dir.path)
    const path = join(dir.path, taken.name)
    renameSync(taken.path, path)
    const trace = join(dir.path, 'trace')
    const wanted = 'trace=rename,renameat,renameat2,fsync,fdatasync,write,pwrite64'
    strace('-y', '-o', trace, '-e', wanted, receiver, dir.path, path)
    const steps = readFileSync(trace, 'utf8')
      .split('\n')
      .flatMap(line => {
        if (/fsync\(\d+<[^>]*\.part>/.test(line)) return 'sync file'
        if (/write(64)?\(\d+<[^>]*\.part>/.test(line)) return 'write'
        if (/rename\w*\(.*\.part"/.test(line)) return 'rename'
        if (/fsync\(\d+<[^>]*\/staged>/.test(line)) return 'sync dir'
        if (/write\(1<.*staged/.test(line)) return 'answer'
        return []
      })
    expect(steps.slice(0, 2)).toEqual(['write', 'write'])
    expect(steps.filter(step => step !== 'write')).toEqual([
      'sync file',
      'rename',
      'sync dir',
      'answer',
    ])
    expect(steps.lastIndexOf('write')).toBeLessThan(steps.indexOf('sync file'))
  })
})

function sha256Of(path: string): string {
  return createHash('sha256').update(readFileSync(path)).digest('hex')
}
