/** The state database on a full disk, and its flushes as strace shows them. */

import { describe, expect, test } from 'bun:test'
import { spawnSync } from 'node:child_process'
import { mkdirSync, readFileSync, rmSync, statfsSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { StateDb } from '../../../src/store/state/db.ts'
import { anApp, entryOf, temporaryDir } from '../../store/sample.ts'
import { strace } from './strace.ts'

function add(db: StateDb, name: string): void {
  db.apply([entryOf(db.appliedIndex + 1, { type: 'app.create', app: anApp(name) })])
}

describe('applied state that is not yet committed', () => {
  /** Uses a separate disk, which is full from after `fill` until `use` returns. */
  function onFullDisk(mib: number, fill: (db: StateDb) => void, use: (db: StateDb) => void): void {
    using dir = temporaryDir()
    const small = join(dir.path, 'small')
    mkdirSync(small)
    const mount = spawnSync('mount', ['-t', 'tmpfs', '-o', `size=${mib}m`, 'tmpfs', small])
    expect(mount.status).toBe(0)
    try {
      const path = join(small, 'state.db')
      const db = new StateDb(path)
      fill(db)
      const { bavail, bsize } = statfsSync(small)
      writeFileSync(join(small, 'filler'), Buffer.alloc(bavail * bsize))
      use(db)
      rmSync(join(small, 'filler'))
      add(db, 'last')
      db.settle()
      const { appliedIndex, stateHash } = db
      db[Symbol.dispose]()
      using again = new StateDb(path)
      expect([again.appliedIndex, again.stateHash]).toEqual([appliedIndex, stateHash])
      const counted = again.rows.get('SELECT count(*) AS count FROM apps')
      expect(counted).toEqual({ count: appliedIndex })
    } finally {
      spawnSync('umount', ['-l', small])
    }
  }

  const addBig = (db: StateDb, count: number) => {
    const config = { v: 'v'.repeat(100_000) }
    for (let each = 0; each < count; each++) {
      const app = anApp(`big${db.appliedIndex}`, { config })
      db.apply([entryOf(db.appliedIndex + 1, { type: 'app.create', app })])
    }
  }
  test('survives queries that need memory while the disk is full', () => {
    const read = (db: StateDb) => db.rows.all('SELECT * FROM apps').length
    const fill = (db: StateDb) => {
      addBig(db, 25)
      db.settle()
      addBig(db, 18)
    }
    onFullDisk(16, fill, db => expect([read(db), read(db), db.appliedIndex]).toEqual([43, 43, 43]))
  })

  test('survives a commit that fails on a full disk', () => {
    const fill = (db: StateDb) => {
      add(db, 'A')
      db.settle()
    }
    onFullDisk(16, fill, db => {
      addBig(db, 40)
      const { stateHash } = db
      for (let attempt = 0; attempt < 3; attempt++) {
        expect(() => db.settle()).toThrow(expect.objectContaining({ code: 'disk-full' }))
        const count = db.rows.all('SELECT id FROM apps').length
        expect([count, db.appliedIndex, db.stateHash]).toEqual([41, 41, stateHash])
      }
    })
  })
})

const flusher = join(import.meta.dir, '../../store/fixtures', 'flusher.ts')

test('state reported as durable was flushed, and rarely by the event loop', () => {
  using dir = temporaryDir()
  const trace = join(dir.path, 'trace')
  const wanted = 'trace=fsync,fdatasync,write,pwrite64'
  strace('-y', '-o', trace, '-e', wanted, process.execPath, flusher, dir.path, '3')
  const lines = readFileSync(trace, 'utf8').split('\n')
  const begin = lines.findIndex(line => line.includes('"begins'))
  const [main] = lines[begin]?.split(' ') ?? []
  let isFlushed = false
  let durableReports = 0
  const flushes = { loop: 0, threads: 0 }
  for (const line of lines.slice(begin)) {
    const isMainThread = line.split(' ')[0] === main
    if (/f(data)?sync\(/.test(line)) {
      flushes[isMainThread ? 'loop' : 'threads'] += 1
      // A commit may fall between the end of a checkpoint and the thread's first page of the new
      // WAL: then SQLite flushes the header of the WAL in that commit. Never the database.
      if (isMainThread) expect(line).toContain('state.db-wal>')
    }
    // A flush that started before the last commit may not cover it.
    if (isMainThread && /pwrite64\(\d+<[^>]*-wal>/.test(line)) isFlushed = false
    if (/fsync\(\d+<[^>]*-wal>/.test(line)) isFlushed = true
    if (!line.includes('"durable')) continue
    expect(isFlushed).toBe(true)
    durableReports += 1
  }
  expect(durableReports).toBeGreaterThan(3)
  expect(flushes.loop).toBeLessThanOrEqual(flushes.threads / 10)
})
