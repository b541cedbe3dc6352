/** The journal, killed by strace at each of its system calls. */

import { describe, expect, test } from 'bun:test'
import { readFileSync } from 'node:fs'
import { join, relative } from 'node:path'
import * as fc from 'fast-check'
import { seeded } from '../../seed.ts'
import { compileFixture } from '../../store/compile-fixture.ts'
import {
  createCrashedLog,
  createPreJournalLog,
  expectMixedEntries,
  expectUpgraded,
  files,
} from '../../store/log/journal-setup.ts'
import {
  entriesFrom,
  openSmallLog,
  smallJournal,
  temporaryDir,
  writeLog,
} from '../../store/sample.ts'
import { callsIn, strace } from './strace.ts'

const writer = await compileFixture('writer')
const opener = await compileFixture('opener')

describe('a journal that is killed', () => {
  test('at any write or flush recovers every acknowledged entry', async () => {
    const calls = 'pwrite64,pwritev,fdatasync'
    const steps = [
      1,
      2,
      3,
      4,
      ...(await fc.sample(fc.integer({ min: 5, max: 60 }), { ...seeded(), numRuns: 12 })),
    ]
    let acknowledged = 0
    for (const nth of steps) {
      using dir = temporaryDir()
      await (await openSmallLog(dir.path)).close()
      const inject = ['-e', `trace=${calls}`, '-e', `inject=${calls}:signal=KILL:when=${nth}`]
      const run = strace(...inject, '-o', '/dev/null', writer, dir.path)
      expect(run.signal === 'SIGKILL' || run.status === 137).toBe(true)
      const last = Number(run.stdout.split('\n').at(-2) ?? 0)
      await expectMixedEntries(dir.path, last)
      acknowledged += last
    }
    expect(acknowledged).toBeGreaterThan(100)
  })
})

describe('a journal left by a kill', () => {
  test('is flushed before its checkpoint, which may fail on a full disk', async () => {
    using dir = temporaryDir()
    await createCrashedLog(dir.path)
    const trace = join(dir.path, 'trace')
    const args = ['-y', '-e', 'trace=fdatasync,pwrite64,pwritev', '-o', trace]
    const run = strace(...args, opener, dir.path, `${smallJournal}`)
    expect(run.status).toBe(0)
    const calls = callsIn(readFileSync(trace, 'utf8'))
    const checkpointAt = calls.findIndex(call => call.args.includes('/log.mdb>'))
    expect(checkpointAt).toBeGreaterThan(0)
    const flushed = calls.slice(0, checkpointAt).filter(({ name }) => name === 'fdatasync')
    expect(flushed.map(({ result }) => result)).toEqual(['0', '0'])
    for (const name of files) {
      expect(flushed.some(({ args }) => args.includes(`/${name}>`))).toBe(true)
    }
  })
})

describe('a log without a journal', () => {
  const opening = (dir: string) => [opener, dir, `${smallJournal}`]

  /**
   * Kills the opening of a log at each call that changes one of its files, and returns those calls
   * and files. strace counts by thread and by call, so each pair is a series of its own.
   */
  async function killAtEachChange(
    prepare: (dir: string) => Promise<void>,
    check: (dir: string) => Promise<void>,
  ): Promise<string[]> {
    using first = temporaryDir()
    await prepare(first.path)
    const calls = 'trace=write,pwrite64,pwritev,fsync,fdatasync,ftruncate'
    const trace = join(first.path, 'trace')
    expect(strace('-y', '-e', calls, '-o', trace, ...opening(first.path)).status).toBe(0)
    const pairs = callsIn(readFileSync(trace, 'utf8')).flatMap(({ name, args }) => {
      const path = /<(.*?)>/.exec(args)?.[1] ?? ''
      return path.startsWith(first.path) ? `${name} ${relative(first.path, path) || '.'}` : []
    })
    const killed: string[] = []
    for (const pair of new Set(pairs)) {
      const [call, file = ''] = pair.split(' ')
      for (let nth = 1, isKilled = true; isKilled; nth++) {
        using dir = temporaryDir()
        await prepare(dir.path)
        const inject = ['-P', join(dir.path, file), '-e', `inject=${call}:signal=KILL:when=${nth}`]
        isKilled = strace(...inject, '-o', '/dev/null', ...opening(dir.path)).status !== 0
        await check(dir.path)
        if (isKilled) killed.push(pair)
      }
    }
    return killed
  }

  const changes = expect.arrayContaining([
    ...files.flatMap(name => [`write ${name}`, `fsync ${name}`]),
    'fsync .',
    'pwrite64 log.mdb',
    'fdatasync log.mdb',
  ])

  test('survives a kill at any change of a file while the journal is added', async () => {
    expect(await killAtEachChange(createPreJournalLog, expectUpgraded)).toEqual(changes)
  })

  test('survives a kill at any change of a file while it is first created', async () => {
    const expectEmpty = async (dir: string) => {
      const log = await openSmallLog(dir)
      expect([log.identity.uuid, log.firstIndex, log.lastIndex]).toEqual(['u', 1, 0])
      expect(log.hardState).toEqual({ term: 0, vote: 0, commit: 0 })
      await writeLog(log, { entries: entriesFrom(1, 2) })
      await log.close()
      const again = await openSmallLog(dir)
      expect(again.read(1, 1e6)).toEqual(entriesFrom(1, 2))
      await again.close()
    }
    expect(await killAtEachChange(async () => undefined, expectEmpty)).toEqual(changes)
  })
})
