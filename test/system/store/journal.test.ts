/** The journal, killed by strace at each of its system calls. */
import { describe, expect, test } from 'bun:test'
import { mkdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import fc from 'fast-check'
import { seeded } from '../../seed.ts'
import {
  createCrashedLog,
  createPreJournalLog,
  expectMixedEntries,
  expectUpgraded,
  files,
  fixture,
} from '../../store/log/journal-setup.ts'
import {
  entriesFrom,
  openLog,
  openSmallLog,
  smallJournal,
  temporaryDir,
  writeLog,
} from '../../store/sample.ts'
import { callsIn, strace } from './strace.ts'

describe('a journal that is killed', () => {
  test('at any write or flush recovers every acknowledged entry', async () => {
    const calls = 'pwrite64,pwritev,fdatasync'
    const steps = [
      1,
      2,
      3,
      4,
      ...fc.sample(fc.integer({ min: 5, max: 60 }), { ...seeded(), numRuns: 12 }),
    ]
    let acknowledged = 0
    for (const nth of steps) {
      using dir = temporaryDir()
      await (await openSmallLog(dir.path)).close()
      const inject = ['-e', `trace=${calls}`, '-e', `inject=${calls}:signal=KILL:when=${nth}`]
      const run = strace(
        ...inject,
        '-o',
        '/dev/null',
        process.execPath,
        fixture('writer'),
        dir.path,
      )
      expect(run.signal === 'SIGKILL' || run.status === 137).toBe(true)
      const last = Number(run.stdout.split('\n').at(-2) ?? 0)
      await expectMixedEntries(dir.path, last)
      acknowledged += last
    }
    expect(acknowledged).toBeGreaterThan(100)
  }, 60_000)
})

describe('a journal left by a kill', () => {
  test('is flushed before its checkpoint, which may fail on a full disk', async () => {
    using dir = temporaryDir()
    await createCrashedLog(dir.path)
    const trace = join(dir.path, 'trace')
    const args = ['-y', '-e', 'trace=fdatasync,pwrite64,pwritev', '-o', trace]
    const run = strace(...args, process.execPath, fixture('opener'), dir.path, `${smallJournal}`)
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
  const calls = 'write,pwrite64,pwritev,fsync,fdatasync,ftruncate'
  const killedAt = (nth: number, dir: string) =>
    strace(
      ...['-e', `trace=${calls}`, '-e', `inject=${calls}:signal=KILL:when=${nth}`],
      ...['-o', '/dev/null', process.execPath, fixture('opener'), dir],
    ).status !== 0

  test('survives a kill at any system call while the journal is added', async () => {
    let killed = 0
    for (let nth = 1; ; nth++) {
      using dir = temporaryDir()
      await createPreJournalLog(dir.path)
      const isKilled = killedAt(nth, dir.path)
      await expectUpgraded(dir.path)
      if (!isKilled) break
      killed += 1
    }
    // Two files and their flushes, LMDB's pages and its meta page.
    expect(killed).toBeGreaterThanOrEqual(6)
  }, 60_000)

  test('survives a kill at any system call while it is first created', async () => {
    let killed = 0
    for (let nth = 1; ; nth++) {
      using dir = temporaryDir()
      const data = join(dir.path, 'store')
      mkdirSync(data)
      const isKilled = killedAt(nth, data)
      const log = await openLog(data)
      expect([log.identity.uuid, log.firstIndex, log.lastIndex]).toEqual(['u', 1, 0])
      expect(log.hardState).toEqual({ term: 0, vote: 0, commit: 0 })
      await writeLog(log, { entries: entriesFrom(1, 2) })
      await log.close()
      const again = await openLog(data)
      expect(again.read(1, 1e6)).toEqual(entriesFrom(1, 2))
      await again.close()
      if (!isKilled) break
      killed += 1
    }
    expect(killed).toBeGreaterThanOrEqual(8)
  }, 60_000)
})
