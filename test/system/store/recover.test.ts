/** Recovery on a full disk, and killed by strace at each of its system calls. */

import { describe, expect, test } from 'bun:test'
import { spawnSync } from 'node:child_process'
import { rmSync, statfsSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { recoverStore } from '../../../src/store/snapshot/recover.ts'
import { compileFixture } from '../../store/compile-fixture.ts'
import { anApp, entryOf, openLog, temporaryDir, writeLog } from '../../store/sample.ts'
import { createSurvivor, expectOnlyMember, options } from '../../store/snapshot/recover-setup.ts'
import { killedAtEachStep } from './strace.ts'

describe('recovery', () => {
  test('keeps the old log when the disk is full', async () => {
    using dir = temporaryDir()
    const mount = spawnSync('mount', ['-t', 'tmpfs', '-o', 'size=16m', 'tmpfs', dir.path])
    expect(mount.status).toBe(0)
    try {
      const storeDir = await createSurvivor(dir.path)
      const log = await openLog(storeDir)
      const config = { v: 'v'.repeat(100_000) }
      const apps = Array.from({ length: 10 }, (_, at) => anApp(`big${at}`, { config }))
      const entries = apps.map((app, at) => entryOf(10 + at, { type: 'app.create', app }, 5))
      await writeLog(log, { entries, hardState: { term: 5, vote: 3, commit: 6 } })
      await log.close()
      const { bavail, bsize } = statfsSync(dir.path)
      writeFileSync(join(dir.path, 'filler'), Buffer.alloc(bavail * bsize - 400_000))
      const recovering = recoverStore(options(storeDir))
      await expect(recovering).rejects.toMatchObject({ code: 'disk-full' })
      rmSync(join(dir.path, 'filler'))
      const { index, appliedCount } = await recoverStore(options(storeDir))
      expect([index, appliedCount]).toEqual([19, 14])
    } finally {
      spawnSync('umount', ['-l', dir.path])
    }
  })
})

const recoverer = await compileFixture('recoverer')

test('that is killed at any step is completed by the next run', async () => {
  using dir = temporaryDir()
  const template = await createSurvivor(dir.path)
  for (const own of killedAtEachStep(template, own => [recoverer, own])) {
    const again = spawnSync(recoverer, [own], { encoding: 'utf8' })
    expect([again.stdout, again.stderr]).toEqual(['recovered 9\n', ''])
    await expectOnlyMember(own)
  }
})
