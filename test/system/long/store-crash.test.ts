/**
 * Kills a real process in the middle of its work: nothing acknowledged is lost, and the state
 * matches the log.
 */
import { afterAll, beforeAll, describe, expect, test } from 'bun:test'
import {
  cpSync,
  existsSync,
  openSync,
  readFileSync,
  rmSync,
  statSync,
  truncateSync,
  writeSync,
} from 'node:fs'
import { join } from 'node:path'
import * as fc from 'fast-check'
import { StartError } from '../../../src/base/errors.ts'
import { journalBytes } from '../../../src/store/log/journal.ts'
import { noNetwork, openStore, type Store } from '../../../src/store/replica.ts'
import { StateDb } from '../../../src/store/state/db.ts'
import { seeded } from '../../seed.ts'
import {
  anApp,
  openAlone,
  openLog,
  outputUntilKilled,
  smallJournal,
  temporaryDir,
} from '../../store/sample.ts'
import { until } from '../../until.ts'

const proposer = join(import.meta.dir, '../../store/fixtures', 'proposer.ts')

/** Runs the proposer for some time after it is ready, kills it, returns what it acknowledged. */
async function runAndKill(
  dataDir: string,
  prefix: string,
  forMs: number,
  ...args: string[]
): Promise<string[]> {
  const text = await outputUntilKilled([proposer, dataDir, prefix, ...args], forMs)
  // The last line may be incomplete. Only complete lines count as acknowledged.
  return text.split('\n').slice(1, -1)
}

function fail(error: Error): never {
  throw error
}

function open(dataDir: string, fileBytes = journalBytes): Promise<Store> {
  return openAlone({ dataDir, onFatal: fail, journalBytes: fileBytes })
}

function expectContents(store: Store, acknowledged: readonly string[]): void {
  const lost = acknowledged.filter(id => store.state.fn(id) === undefined)
  expect(lost).toEqual([])
  const unrouted = acknowledged.filter(id => store.routes.fnById(id) === undefined)
  expect(unrouted).toEqual([])
}

/** Returns the state hash from replaying the log alone, or undefined if the log was compacted. */
async function replayedHash(dataDir: string): Promise<string | undefined> {
  const dir = join(dataDir, 'store')
  const log = await openLog(dir)
  using db = new StateDb(':memory:')
  if (log.firstIndex > 1) return undefined
  for (let index = 1; index <= log.lastIndex;) {
    const entries = log.read(index, 1e6)
    db.apply(entries)
    index += entries.length
  }
  await log.close()
  return db.stateHash
}

test('kill -9 at any moment loses nothing acknowledged', async () => {
  using dir = temporaryDir()
  // The first round is short, so that the log still starts with the first entry.
  const moments = [1, ...(await fc.sample(fc.integer({ min: 0, max: 400 }), seeded(5)))]
  const acknowledged: string[] = []
  let replayed = 0
  for (const [round, forMs] of moments.entries()) {
    acknowledged.push(...(await runAndKill(dir.path, `r${round}`, forMs)))
    const store = await open(dir.path)
    expectContents(store, acknowledged)
    const { appliedIndex, lastIndex, stateHash } = store.status()
    expect(appliedIndex).toBe(lastIndex)
    await store[Symbol.asyncDispose]()
    const hash = await replayedHash(dir.path)
    if (hash === undefined) continue
    expect(hash).toBe(stateHash)
    replayed += 1
  }
  expect(acknowledged.length).toBeGreaterThan(moments.length)
  expect(replayed).toBeGreaterThan(0)
})

test('kill -9 around log flushes and compactions loses nothing acknowledged', async () => {
  using dir = temporaryDir()
  const moments = await fc.sample(fc.integer({ min: 0, max: 300 }), { ...seeded(), numRuns: 40 })
  const acknowledged: string[] = []
  let firstIndex = 1
  let cuts = 0
  for (const [round, forMs] of moments.entries()) {
    // A busy machine needs more rounds.
    if (round >= 10 && cuts > 3 && acknowledged.length > round) break
    // These settings make the log flush and compact constantly.
    const narrow = ['0', '10', '1', `${smallJournal}`]
    acknowledged.push(...(await runAndKill(dir.path, `f${round}`, forMs, ...narrow)))
    const store = await open(dir.path, smallJournal)
    expectContents(store, acknowledged)
    const status = store.status()
    expect(status.appliedIndex).toBe(status.lastIndex)
    if (status.firstIndex > firstIndex) cuts += 1
    firstIndex = status.firstIndex
    await store[Symbol.asyncDispose]()
  }
  expect(acknowledged.length).toBeGreaterThan(10)
  expect(cuts).toBeGreaterThan(3)
})

test('a restarted single node immediately serves what it acknowledged', async () => {
  using dir = temporaryDir()
  const acknowledged = await runAndKill(dir.path, 's', 30)
  await using store = await openStore({ dataDir: dir.path, onFatal: fail })
  await store.start()
  expectContents(store, acknowledged)
})

describe('after a crash', () => {
  /** A directory as the kill left it, with its WAL; each test damages a copy. */
  let crashed: ReturnType<typeof temporaryDir>
  let acknowledged: string[]
  beforeAll(async () => {
    crashed = temporaryDir()
    acknowledged = await runAndKill(crashed.path, 'c', 80)
  })
  afterAll(() => crashed[Symbol.dispose]())

  function copyOfCrashed(dir: string) {
    cpSync(crashed.path, dir, { recursive: true })
    const wal = join(dir, 'store', 'state.db-wal')
    expect(statSync(wal).size).toBeGreaterThan(10_000)
    return { wal, walBytes: statSync(wal).size }
  }

  test.each([
    ['removed', (wal: string) => rmSync(wal)],
    ['emptied', (wal: string) => truncateSync(wal, 0)],
    ['cut inside its header', (wal: string) => truncateSync(wal, 17)],
    ['cut in the middle', (wal: string) => truncateSync(wal, statSync(wal).size >> 1)],
    ['cut by one byte', (wal: string) => truncateSync(wal, statSync(wal).size - 1)],
    ['garbled at its end', (wal: string) => corrupt(wal, statSync(wal).size - 3000, 3000)],
    ['garbled in the middle', (wal: string) => corrupt(wal, statSync(wal).size >> 1, 100)],
    ['longer by garbage', (wal: string) => corrupt(wal, statSync(wal).size, 9000)],
  ])('a WAL that was %s is replayed from the log', async (_, damage) => {
    using dir = temporaryDir()
    const { wal } = copyOfCrashed(dir.path)
    using whole = temporaryDir()
    cpSync(crashed.path, whole.path, { recursive: true })
    const undamaged = await open(whole.path)
    damage(wal)
    const store = await open(dir.path)
    expectContents(store, acknowledged)
    expect(store.status().stateHash).toBe(undamaged.status().stateHash)
    await store[Symbol.asyncDispose]()
    await undamaged[Symbol.asyncDispose]()
  })

  test('a deleted database is rebuilt from a complete log, and refused otherwise', async () => {
    using dir = temporaryDir()
    copyOfCrashed(dir.path)
    for (const end of ['', '-wal', '-shm']) rmSync(join(dir.path, 'store', `state.db${end}`))
    const log = await openLog(join(dir.path, 'store'))
    const isComplete = log.firstIndex === 1
    await log.close()
    if (isComplete) {
      await using store = await open(dir.path)
      expectContents(store, acknowledged)
    } else await expect(open(dir.path)).rejects.toThrow(/entries in between are missing/)
  })

  test('a database that was overwritten is refused with a reason', async () => {
    using dir = temporaryDir()
    copyOfCrashed(dir.path)
    for (const end of ['-wal', '-shm']) rmSync(join(dir.path, 'store', `state.db${end}`))
    corrupt(join(dir.path, 'store', 'state.db'), 0, 4096)
    await expect(open(dir.path)).rejects.toThrow(/cannot be opened as a database.*backup/)
  })

  test('a log that was removed is refused with a reason', async () => {
    using dir = temporaryDir()
    copyOfCrashed(dir.path)
    rmSync(join(dir.path, 'store', 'log.mdb'))
    await expect(open(dir.path)).rejects.toThrow(/the log lost entries/)
  })

  test.each([
    ['log.mdb', 1],
    ['log-0.journal', 0.01],
  ])('a changed byte in %s is either detected or harmless', async (name, share) => {
    using dir = temporaryDir()
    copyOfCrashed(dir.path)
    const path = join(dir.path, 'store', name)
    const good = readFileSync(path)
    // The journal is written from its start.
    const end = Math.floor(good.length * share)
    const offsets = await fc.sample(fc.nat(end - 1), seeded(4))
    for (const offset of offsets) {
      rmSync(dir.path, { recursive: true })
      cpSync(crashed.path, dir.path, { recursive: true })
      corrupt(path, offset, 1, (good[offset] ?? 0) ^ 0x20)
      // Use a separate process, because LMDB may crash it when its pages are corrupt.
      const child = Bun.spawn(
        [process.execPath, join(import.meta.dir, '../../store/fixtures', 'reader.ts'), dir.path],
        { stdout: 'pipe', stderr: 'ignore' },
      )
      const ids = new Set((await new Response(child.stdout).text()).split('\n'))
      if ((await child.exited) === 0) expect(acknowledged.filter(id => !ids.has(id))).toEqual([])
    }
  })
})

function corrupt(path: string, at: number, count: number, byte = 0xa5): void {
  const fd = openSync(path, 'r+')
  writeSync(fd, new Uint8Array(count).fill(byte), 0, count, at)
}

describe('the data directory lock', () => {
  test('refuses a second fnd, and names the pid of the first', async () => {
    using dir = temporaryDir()
    const first = await open(dir.path)
    const second = open(dir.path)
    await expect(second).rejects.toBeInstanceOf(StartError)
    await expect(second).rejects.toThrow(`pid ${process.pid}`)
    await first[Symbol.asyncDispose]()
    const third = await open(dir.path)
    await third[Symbol.asyncDispose]()
  })

  test('blocks other processes, and is released by kill -9', async () => {
    using dir = temporaryDir()
    const child = Bun.spawn([process.execPath, proposer, dir.path, 'p', '50'], { stdout: 'pipe' })
    await child.stdout.getReader().read()
    await expect(open(dir.path)).rejects.toThrow(`pid ${child.pid}`)
    child.kill('SIGKILL')
    await child.exited
    const store = await open(dir.path)
    await store[Symbol.asyncDispose]()
    expect(existsSync(join(dir.path, 'lock.pid'))).toBe(true)
  })
})

test('below the free space reserve, writes are refused but reads work', async () => {
  using dir = temporaryDir()
  const store = await open(dir.path)
  await store.state.proposeLocally({ type: 'app.create', app: anApp('A') })
  await store[Symbol.asyncDispose]()
  const onFatal = (error: Error) => {
    throw error
  }
  const freeBytesMin = Number.MAX_SAFE_INTEGER
  const full = await openStore({ dataDir: dir.path, onFatal, freeBytesMin })
  full.member.start(noNetwork)
  // The member cannot even start its term.
  await until(() => full.member.isDiskFull)
  const refused = full.state.proposeLocally({ type: 'app.create', app: anApp('B') })
  await expect(refused).rejects.toMatchObject({ code: 'disk-full', status: 507 })
  expect(full.state.app('A')).toBeDefined()
  expect(full.routes.appByName('app-A')?.id).toBe('A')
  await full[Symbol.asyncDispose]()
})
