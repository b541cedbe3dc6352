/** The installation of a snapshot, killed by strace at each of its system calls. */

import { describe, expect, test } from 'bun:test'
import { spawnSync } from 'node:child_process'
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { compileFixture } from '../../store/compile-fixture.ts'
import { temporaryDir } from '../../store/sample.ts'
import { prepare } from '../../store/snapshot/install-setup.ts'
import { killedAtEachStep, strace } from './strace.ts'

const installer = await compileFixture('installer')

describe('a snapshot install', () => {
  test('that is killed at any step is completed by the next start', async () => {
    using dir = temporaryDir()
    const { template, name, stateHash } = await prepare(dir.path)
    const began = new Set<string>()
    let step = 0
    for (const own of killedAtEachStep(template, own => [installer, own, name])) {
      step += 1
      const { stdout, stderr } = spawnSync(installer, [own, name], {
        encoding: 'utf8',
      })
      expect(stderr).toBe('')
      const [, from] = /^began (\d+)\nended 50 (\w+) 51 50\n$/.exec(stdout) ?? []
      expect(stdout).toBe(`began ${from}\nended 50 ${stateHash} 51 50\n`)
      began.add(from ?? '')
      expect(readdirSync(join(own, 'staged'))).toEqual([])
    }
    // Kills landed on both sides of the swap, so the steps in between were covered too.
    expect([...began].sort()).toEqual(['3', '50'])
    expect(step).toBeGreaterThan(8)
  }, 360_000)

  test('durably removes the old WAL before the new file appears', async () => {
    using dir = temporaryDir()
    const { template, name } = await prepare(dir.path)
    const trace = join(dir.path, 'trace')
    const wanted = 'trace=unlink,unlinkat,rename,renameat,renameat2,fsync'
    strace('-y', '-o', trace, '-e', wanted, installer, template, name)
    const steps = readFileSync(trace, 'utf8')
      .split('\n')
      .flatMap(line => {
        if (/unlink(at)?\(.*state\.db-wal"/.test(line)) return 'unlink wal'
        if (/rename\w*\(.*staged\/50-4-.*state\.db"/.test(line)) return 'rename'
        if (/fsync\(\d+<[^>]*\/template>\)/.test(line)) return 'sync dir'
        if (/fsync\(\d+<[^>]*\/template\/staged>\)/.test(line)) return 'sync staged'
        return []
      })
    const at = steps.indexOf('rename')
    expect(steps.slice(at - 1, at + 3)).toEqual(['sync dir', 'rename', 'sync dir', 'sync staged'])
    expect(steps.slice(0, at - 1)).toContain('unlink wal')
  })
})
