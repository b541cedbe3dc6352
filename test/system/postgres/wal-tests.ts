/** The tests of snapshots that add only WAL, for each version and each way to run the server. */
import { expect, test } from 'bun:test'
import * as fs from 'node:fs'
import { join } from 'node:path'
import { $ } from 'bun'
import { parseControl } from '../../../src/volumes/postgres/formats.ts'
import { until } from '../../until.ts'
import { SavedVolume, type SnapshotOptions } from './saved-volume.ts'
import { asNobody, type Launch, type Server, type Version } from './server.ts'

/** Keeps the segments, so that only the tests that want to miss one do. */
const settings = ['fsync=off', 'wal_keep_size=40', 'max_prepared_transactions=2']
const count = 'SELECT count(*) FROM rows'
const addRows = "INSERT INTO rows (text) SELECT repeat('x', 200) FROM generate_series(1, 100)"
const switchSegment = [addRows, 'SELECT pg_switch_wal()']

interface Doubt {
  readonly cause: (server: Server, volume: SavedVolume) => Promise<unknown>
  /** Undefined for a full snapshot that has another cause than PostgreSQL. */
  readonly reason: string | undefined
  readonly options?: SnapshotOptions
  /** Whether the snapshots after it are full too. */
  readonly lasts?: boolean
}

async function put({ dataDir }: Server, path: string): Promise<void> {
  await $`${asNobody} touch ${join(dataDir, path)}`
}

async function makeTablespace(server: Server, { dir }: SavedVolume): Promise<void> {
  await $`${asNobody} mkdir ${dir}/space`
  await server.sql(`CREATE TABLESPACE space LOCATION '${dir}/space'`)
}

async function startStandby(server: Server): Promise<void> {
  await put(server, 'standby.signal')
  await server.start(...settings)
}

const doubts: Readonly<Record<string, Doubt>> = {
  'a recycled segment': {
    async cause(server) {
      await server.sql(...Array.from({ length: 45 }, () => switchSegment).flat(), 'CHECKPOINT')
    },
    reason: 'a segment of its WAL was gone',
  },
  'a restart': { cause: server => server.start(...settings), reason: 'it has restarted' },
  'the crash of a backend': {
    async cause(server) {
      await server.sql("COPY (SELECT 1) TO PROGRAM 'kill -9 $PPID'").catch(() => undefined)
      await until(() => server.sql('SELECT 1').catch(() => false), 'the server has recovered')
    },
    reason: 'it has restarted',
  },
  'wal_level = minimal': {
    cause: server => server.start(...settings, 'wal_level=minimal', 'max_wal_senders=0'),
    reason: 'its wal_level is minimal',
    lasts: true,
  },
  'full_page_writes = off': {
    cause: server => server.start(...settings, 'full_page_writes=off'),
    reason: 'its full_page_writes is off',
    lasts: true,
  },
  'a changed configuration': {
    cause: server => server.sql("ALTER SYSTEM SET work_mem = '5MB'"),
    reason: 'its configuration has changed',
  },
  'a tablespace': { cause: makeTablespace, reason: 'it has a tablespace', lasts: true },
  'a tablespace that has come and gone': {
    cause: (server, volume) =>
      makeTablespace(server, volume).then(() => server.sql('DROP TABLESPACE space')),
    reason: 'a database or a tablespace',
  },
  'a new database': {
    cause: server => server.sql('CREATE DATABASE other STRATEGY file_copy'),
    reason: 'a database or a tablespace',
  },
  'a linked pg_wal': {
    async cause({ dataDir }) {
      fs.renameSync(join(dataDir, 'pg_wal'), join(dataDir, '../wal'))
      fs.symlinkSync('../wal', join(dataDir, 'pg_wal'))
    },
    reason: 'its pg_wal is not a plain directory',
    lasts: true,
  },
  'a standby': { cause: startStandby, reason: 'it has a file standby.signal' },
  'a new timeline': {
    cause: server =>
      startStandby(server).then(() => server.sql('SELECT pg_promote()', 'CHECKPOINT')),
    reason: 'it has begun a new timeline',
  },
  'a backup label': { cause: server => put(server, 'backup_label'), reason: 'backup_label' },
  'another cluster': {
    async cause(server) {
      await server[Symbol.asyncDispose]()
      await $`find ${server.dataDir} -mindepth 1 -delete`
      await $`${asNobody} ${server.bin}/initdb -U postgres -N ${server.dataDir}`.cwd('/').quiet()
      await server.start(...settings)
      await server.sql('CREATE TABLE rows (text text)')
    },
    reason: 'it has been replaced by another cluster',
  },
  'an unknown pg_control': {
    async cause({ dataDir }) {
      const path = join(dataDir, 'global/pg_control')
      fs.writeFileSync(path, fs.readFileSync(path).fill(0x7f, 8, 10))
    },
    reason: 'its version is unknown',
  },
  'a replication slot': {
    cause: server => server.sql("SELECT pg_create_physical_replication_slot('one', true)"),
    reason: 'a replication slot has changed',
  },
  'a prepared transaction in a file': {
    cause: server => server.sql('BEGIN', addRows, "PREPARE TRANSACTION 'one'", 'CHECKPOINT'),
    reason: 'a prepared transaction',
  },
  'the file of an extension': {
    cause: server => put(server, 'base/5/pgrn.0000000'),
    reason: 'its WAL may not cover base/5/pgrn.0000000',
    lasts: true,
  },
  'a volume that is almost full': {
    cause: server => server.sql(addRows, 'CHECKPOINT'),
    options: { limitBytes: 2 ** 20 },
    reason: 'more WAL would not fit',
  },
  'a lost pack': {
    cause: (_, { packsDir }) => $`find ${packsDir} -type f -delete`,
    reason: undefined,
  },
  'a snapshot that is not frequent': {
    cause: server => server.sql(addRows),
    options: { isFrequent: false },
    reason: undefined,
  },
}

/** After these, the server takes no writes or its directory cannot be started. */
const finalDoubts = ['a standby', 'a backup label', 'an unknown pg_control']

export function testWal(version: Version, launch: Launch): void {
  async function start(volume: SavedVolume, name = 'pg', ...more: string[]): Promise<Server> {
    const server = await volume.addServer(name)
    await server.start(...settings, ...more)
    await server.sql('CREATE TABLE rows (id serial PRIMARY KEY, text text)', addRows)
    return server
  }

  test.each(Object.entries(doubts))('%s leads to a full snapshot', async (name, doubt) => {
    await using volume = new SavedVolume(version, launch)
    const server = await start(volume)
    await volume.save()
    await server.sql(addRows, 'CHECKPOINT')
    expect((await volume.save()).doubt).toBeUndefined()

    // Half of the causes strike after the first look at the directory.
    const cause = () => doubt.cause(server, volume)
    const isLate = doubt.reason !== undefined && name.length % 2 === Number(version) % 2
    if (!isLate) await cause()
    const full = await volume.snapshot({ ...doubt.options, ...(isLate && { beforePause: cause }) })
    expect(full.doubt).toEqual(doubt.reason && expect.stringContaining(doubt.reason))
    expect(full.isFull).toBe(true)
    if (finalDoubts.includes(name)) return

    await server.sql(addRows, 'CHECKPOINT')
    const next = await volume.snapshot()
    // A checkpoint saves a slot that has changed since it was made.
    if (name !== 'a replication slot') expect(next.isFull, next.doubt).toBe(doubt.lasts ?? false)
    // The copy would share the tablespace with the server.
    if (name === 'a tablespace') return
    expect(await volume.recover(count, 'pg', ...settings)).toBe(await server.sql(count))
  })

  test('the WAL brings back each kind of change, in two clusters and beside uploads', async () => {
    await using volume = new SavedVolume(version, launch)
    const archive = ['archive_mode=on', 'archive_command=true', 'wal_keep_size=4']
    const [server, other] = [await start(volume, 'pg', ...archive), await start(volume, 'other')]
    await server.sql('CREATE UNLOGGED TABLE cache AS SELECT 1 AS id', 'CHECKPOINT')
    expect((await volume.snapshot()).isFull).toBe(true)
    const steps = [
      'CREATE TABLE doomed AS SELECT * FROM rows',
      'CREATE INDEX ON rows (text, id)',
      'VACUUM FULL rows',
      'DROP TABLE doomed',
      'DELETE FROM rows WHERE id > 250',
      'VACUUM rows',
      'VACUUM FULL pg_class',
      'INSERT INTO cache VALUES (2)',
    ]
    for (const step of steps) {
      await server.sql(...switchSegment, step, 'CHECKPOINT')
      await other.sql(addRows)
      expect((await volume.save()).doubt).toBeUndefined()
    }
    await server.sql('BEGIN', addRows, "PREPARE TRANSACTION 'one'")
    await other.start(...settings)
    const beforePause = async () => {
      fs.writeFileSync(join(volume.data, 'upload'), 'the last one')
      await server.sql(...switchSegment, ...switchSegment, addRows)
    }
    const last = await volume.snapshot({ beforePause })
    expect(last).toMatchObject({ isFull: false, doubt: 'it has restarted' })
    const copy = join(volume.dir, 'copy/files/data')
    expect(fs.readFileSync(join(copy, 'upload'), 'utf8')).toBe('the last one')
    const isDone = (name: string) => name.endsWith('.done')
    const statusOf = (dir: string) => fs.readdirSync(join(dir, 'pg/pg_wal/archive_status'))
    expect(statusOf(copy).filter(isDone).length).toBeGreaterThan(statusOf(volume.data).length)
    const state = `SELECT (${count}), (SELECT gid FROM pg_prepared_xacts)`
    // Every crash empties the unlogged tables.
    expect(await volume.recover(`${state}, (SELECT count(*) FROM cache)`, 'pg', ...settings)).toBe(
      `${await server.sql(state)}|0`,
    )
    expect(await volume.recover(count, 'other')).toBe('900')
  })

  test('a renewal under writes bounds the WAL, and each of its snapshots recovers', async () => {
    await using volume = new SavedVolume(version, launch)
    const server = await start(volume, 'pg', 'shared_buffers=2MB', 'wal_keep_size=150')
    await server.run('pgbench', '-iq', '-s', '4')
    await server.sql('CHECKPOINT')
    await volume.snapshot()
    const redoOf = () =>
      parseControl(fs.readFileSync(join(volume.dir, 'copy/files/data/pg/global/pg_control')))
        ?.redoLsn
    const firstRedo = redoOf()
    const isBalanced = `SELECT (SELECT sum(abalance) FROM pgbench_accounts)
      = (SELECT coalesce(sum(delta), 0) FROM pgbench_history), (${count})`
    const touchAll = 'UPDATE pgbench_accounts SET bid = bid WHERE aid % 61 = 0'
    await server.sql(touchAll, 'CREATE TABLE doomed AS SELECT * FROM pgbench_accounts LIMIT 90000')
    await server.sql('CHECKPOINT')
    await volume.save()
    const steps = ['VACUUM FULL rows', 'TRUNCATE doomed', 'DROP TABLE doomed', 'CHECKPOINT']
    let rounds = 0
    for (let redo = firstRedo; redo === firstRedo; rounds++) {
      expect(rounds).toBeLessThan(20)
      await server.sql(addRows, steps[rounds] ?? 'VACUUM')
      const load = server.run('pgbench', '-n', '-c', '2', '-t', '150')
      expect((await volume.snapshot()).doubt).toBeUndefined()
      await load
      redo = redoOf()
      expect(await volume.recover(isBalanced)).toBe(`t|${await server.sql(count)}`)
    }
    expect(rounds).toBeGreaterThan(2)
    expect((await volume.snapshot({ isFrequent: false })).isFull).toBe(true)
  })

  test('the copy drops the WAL that it no longer needs', async () => {
    await using volume = new SavedVolume(version, launch)
    const server = await start(volume, 'pg', 'wal_keep_size=12', 'max_wal_size=8', 'min_wal_size=2')
    await volume.save()
    for (let round = 0; round < 15; round++) {
      await server.sql(...Array.from({ length: 8 }, () => switchSegment).flat(), 'CHECKPOINT')
      expect((await volume.save({ compacts: round % 5 === 0 })).doubt).toBeUndefined()
    }
    expect((await volume.snapshot()).isFull).toBe(false)
    expect(fs.readdirSync(join(volume.dir, 'copy/files/data/pg/pg_wal')).length).toBeLessThan(70)
    expect(await volume.recover(count)).toBe('12100')
  })
}
