/** The log on a full disk, and the order of its writes and flushes as strace shows it. */
import { describe, expect, test } from 'bun:test'
import { execFileSync, spawnSync } from 'node:child_process'
import {
  closeSync,
  mkdirSync,
  openSync,
  readFileSync,
  rmSync,
  truncateSync,
  writeSync,
} from 'node:fs'
import { join } from 'node:path'
import { FndError } from '../../../src/base/errors.ts'
import type { Entry } from '../../../src/raft/core/types.ts'
import type { LogWrite } from '../../../src/raft/ports.ts'
import type { JournaledLog } from '../../../src/store/log/log.ts'
import { entriesFrom, openLog, openSmallLog, temporaryDir, writeLog } from '../../store/sample.ts'
import { type Call, callsIn, strace } from './strace.ts'

/** Resolves to undefined if the write succeeded. */
async function refusal(log: JournaledLog, write: Partial<LogWrite>): Promise<string | undefined> {
  try {
    await writeLog(log, write)
    return undefined
  } catch (error) {
    if (error instanceof FndError) return error.code
    throw error
  }
}

describe('a full disk', () => {
  test(
    'a full disk refuses what finds no room in the journal either, keeps the rest, and heals ' +
      '(needs mount)',
    async () => {
      using dir = temporaryDir()
      execFileSync('mount', ['-t', 'tmpfs', '-o', 'size=1m', 'none', dir.path])
      try {
        // With this size the reserve for votes is four sectors.
        const fileBytes = 64 * 1024
        const open = () => openLog(dir.path, 0, 1, fileBytes)
        let log = await open()
        await writeLog(log, { entries: entriesFrom(1, 5) })
        const ballast = fill(dir.path)
        const large = { entries: entriesFrom(6, 50, 10_000) }
        expect(await refusal(log, large)).toBe('disk-full')
        expect(log.lastIndex).toBe(5)
        expect(log.read(1, 1e6)).toEqual(entriesFrom(1, 5))

        const kept: Entry[] = entriesFrom(1, 5)
        for (;;) {
          expect(kept.length).toBeLessThan(5000)
          const entries = entriesFrom(log.lastIndex + 1, 1, 300)
          const code = await refusal(log, { entries })
          if (code !== undefined) {
            expect(code).toBe('disk-full')
            break
          }
          kept.push(...entries)
        }
        // Both journal files are full, except for the reserve.
        expect(kept.length).toBeGreaterThan((fileBytes / 512) * 1.8)
        for (const vote of [1, 2, 3]) {
          const hardState = { term: 10 + vote, vote, commit: 2 }
          expect(await refusal(log, { hardState })).toBeUndefined()
        }
        const { hardState } = log
        expect(await refusal(log, { entries: entriesFrom(log.lastIndex + 1, 1) })).toBe('disk-full')
        const expectContents = () => {
          expect(log.read(1, 1e9)).toEqual(kept)
          expect(log.hardState).toEqual(hardState)
        }
        expectContents()
        await log.close()
        // Nothing was checkpointed, so the log opens with all entries in its journal.
        for (const _restart of [1, 2]) {
          log = await open()
          expectContents()
          const entries = entriesFrom(log.lastIndex + 1, 1)
          expect(await refusal(log, { entries })).toBe('disk-full')
          expectContents()
          await log.close()
        }
        log = await open()
        rmSync(ballast)
        const more = entriesFrom(log.lastIndex + 1, 20, 10_000, 13)
        await writeLog(log, { entries: more })
        kept.push(...more)
        expectContents()
        await log.close()
        log = await open()
        expectContents()
        await log.close()
      } finally {
        execFileSync('umount', ['-l', dir.path])
      }
    },
  )

  test('is detected before LMDB tries to write', async () => {
    using dir = temporaryDir()
    execFileSync('mount', ['-t', 'tmpfs', '-o', 'size=1m', 'none', dir.path])
    try {
      await (await openSmallLog(dir.path)).close()
      fill(dir.path)
      const run = spawnSync(process.execPath, [program, dir.path, '80'], { encoding: 'utf8' })
      expect(run.stdout).toMatch(/^(acknowledged \d+\n){62}(refused disk-full\n){18}$/)
      // LMDB would report a failed write on stderr.
      expect(run.stderr).toBe('')
    } finally {
      execFileSync('umount', ['-l', dir.path])
    }
  })

  test('prevents the creation of a log, with a reason', async () => {
    using dir = temporaryDir()
    execFileSync('mount', ['-t', 'tmpfs', '-o', 'size=1m', 'none', dir.path])
    try {
      const ballast = fill(dir.path)
      await expect(openLog(dir.path)).rejects.toThrow(/Cannot create .*log.mdb: the disk is full/)
      truncateSync(ballast, 900_000)
      await expect(openLog(dir.path)).rejects.toThrow(/journal cannot be created in .*ENOSPC/)
      rmSync(ballast)
      await (await openLog(dir.path, 0, 1, 64 * 1024)).close()
    } finally {
      execFileSync('umount', ['-l', dir.path])
    }
  })

  /** Fills the disk completely. Returns the path of the filler file. */
  function fill(dir: string): string {
    const path = join(dir, 'ballast')
    const fd = openSync(path, 'w')
    const page = new Uint8Array(4096).fill(1)
    let isFull = false
    while (!isFull) {
      try {
        isFull = writeSync(fd, page) < page.length
      } catch (error) {
        expect((error as { code?: string }).code).toBe('ENOSPC')
        isFull = true
      }
    }
    closeSync(fd)
    return path
  }
})

const program = join(import.meta.dir, '../../store/fixtures', 'appender.ts')
const calls = 'fdatasync,fsync,pwrite64,pwritev,pwritev2,write,openat'

/** Runs the appender for this many entries, each filling one journal sector. */
function tracedRun(count: number): readonly Call[] {
  using dir = temporaryDir()
  const data = join(dir.path, 'data')
  mkdirSync(data)
  const trace = join(dir.path, 'trace')
  const args = ['-y', '-e', `trace=${calls}`, '-o', trace]
  const run = strace(...args, process.execPath, program, data, `${count}`)
  expect(run.status).toBe(0)
  return callsIn(readFileSync(trace, 'utf8'))
}

const isAck = ({ args }: Call) => args.includes('acknowledged')
const descriptorOf = ({ args }: Call) => /^(\d+)</.exec(args)?.[1] ?? ''
const isWriteTo = (call: Call, file: string) =>
  call.name.startsWith('pwrite') && call.args.includes(`/${file}>`)
const offsetOf = ({ args }: Call) => Number(/, (\d+)$/.exec(args)?.[1])

/** Descriptors of this file that write through to the disk. */
function dsyncDescriptors(traced: readonly Call[], file: string): readonly string[] {
  return traced
    .filter(({ name, args }) => name === 'openat' && args.includes(`/${file}"`))
    .filter(({ args }) => /O_(WRONLY|RDWR)\|O_DSYNC/.test(args))
    .map(({ result }) => /^(\d+)/.exec(result)?.[1] ?? '')
}

describe('durability', () => {
  test('an append is acknowledged only after its disk write has finished', () => {
    const traced = tracedRun(12)
    const writes = traced.filter(call => isWriteTo(call, 'log-0.journal'))
    const acks = traced.filter(isAck)
    expect([writes.length, acks.length]).toEqual([12, 12])
    const through = dsyncDescriptors(traced, 'log-0.journal')
    for (const [nth, write] of writes.entries()) {
      expect(through).toContain(descriptorOf(write))
      expect([write.result, offsetOf(write)]).toEqual(['512', nth * 512])
      expect(write.end).toBeLessThan(acks[nth]?.begin ?? 0)
      expect(write.begin).toBeGreaterThan(acks[nth - 1]?.end ?? -1)
    }
  })

  test('a journal file is overwritten only after it is fully checkpointed', () => {
    const traced = tracedRun(200)
    expect(traced.filter(isAck)).toHaveLength(200)
    const metaDescriptors = dsyncDescriptors(traced, 'log.mdb')
    const syncs = traced.filter(call => call.name === 'fdatasync' && call.args.includes('log.mdb>'))
    const metas = traced.filter(
      call => isWriteTo(call, 'log.mdb') && metaDescriptors.includes(descriptorOf(call)),
    )
    let written = 0
    for (const file of ['log-0.journal', 'log-1.journal']) {
      const writes = traced.filter(call => isWriteTo(call, file))
      const begins = writes.flatMap((write, at) => (at > 0 && offsetOf(write) === 0 ? [at] : []))
      for (const at of begins) {
        const [last, first] = [writes[at - 1], writes[at]]
        if (last === undefined || first === undefined)
          throw new Error('the trace has no such write')
        // The order after the file's last entry: the pages are synced, the meta page is written
        // through a synchronous descriptor, and only then is the file reused.
        const isHome = syncs.some(
          sync =>
            sync.begin > last.end &&
            sync.result === '0' &&
            metas.some(meta => meta.begin > sync.end && meta.end < first.begin),
        )
        expect(isHome).toBe(true)
        written += 1
      }
    }
    expect(written).toBeGreaterThanOrEqual(4)
  })

  test.each([
    ['fails', 'error=EIO'],
    ['ends early', 'retval=100'],
  ])('a journal write that %s is fatal, even if a later one succeeds', async (_, fault) => {
    using dir = temporaryDir()
    const data = join(dir.path, 'data')
    mkdirSync(data)
    const trace = join(dir.path, 'trace')
    const of = ['-y', '-P', join(data, 'log-0.journal'), '-e', 'trace=pwrite64', '-o', trace]
    // strace counts per thread, so the fault hits at the latest after each has written once.
    const inject = `inject=pwrite64:${fault}:when=2`
    const run = strace(...of, '-e', inject, process.execPath, program, data, '30')
    expect(run.stdout).toMatch(/^(acknowledged \d+\n)+(refused store-failed\n){5,}$/)
    const acknowledged = run.stdout.match(/acknowledged/g)?.length ?? 0
    const writes = callsIn(readFileSync(trace, 'utf8')).filter(({ name }) => name === 'pwrite64')
    expect(writes.slice(0, -1).map(({ result }) => result)).toEqual(Array(acknowledged).fill('512'))
    expect(writes.at(-1)?.result).toMatch(/INJECTED/)
    await mustHoldAtLeast(data, acknowledged)
  })

  test('a failed fsync is fatal, even if a later one succeeds', async () => {
    using dir = temporaryDir()
    // An existing log opens without a transaction, so the first one is a checkpoint's.
    await (await openSmallLog(dir.path)).close()
    const inject = 'inject=fdatasync:error=EIO:when=1'
    const args = ['-e', 'trace=fdatasync', '-e', inject, '-o', '/dev/null']
    const run = strace(...args, process.execPath, program, dir.path, '100')
    expect(run.stdout).toMatch(/^(acknowledged \d+\n)+(refused store-failed\n)+$/)
    const acknowledged = run.stdout.match(/acknowledged/g)?.length ?? 0
    // The other file may be full before the failure is noticed, but no more than that.
    expect(acknowledged).toBeGreaterThanOrEqual(31)
    expect(acknowledged).toBeLessThanOrEqual(62)
    expect(run.stdout.match(/refused/g)?.length).toBe(100 - acknowledged)
    await mustHoldAtLeast(dir.path, acknowledged)
  })

  async function mustHoldAtLeast(dir: string, count: number): Promise<void> {
    const log = await openSmallLog(dir)
    expect(log.lastIndex).toBeGreaterThanOrEqual(count)
    expect(log.read(1, 1e9)).toEqual(entriesFrom(1, log.lastIndex, 100))
    await log.close()
  }
})
