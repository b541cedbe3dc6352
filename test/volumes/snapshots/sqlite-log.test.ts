import { Database } from 'bun:sqlite'
import { expect, test } from 'bun:test'
import { closeSync, mkdirSync, openSync, readFileSync, writeSync } from 'node:fs'
import { join } from 'node:path'
import { Capture } from '../../../src/volumes/disk/capture.ts'
import { checkOut } from '../../../src/volumes/disk/checkout.ts'
import { partBytes } from '../../../src/volumes/disk/format.ts'
import { scratchDir } from '../../files.ts'

const base = scratchDir()
const packsDir = join(base, 'packs')
const pathIn = (dir: string) => join(base, dir, 'files/data/app.db')
let copies = 0

/** Takes a snapshot, and returns the path of the database in a copy of it. */
function copyOfSnapshot(isFrequent: boolean): string {
  const options = { packsDir, damaged: [], limitBytes: 2 ** 30, compacts: false, isFrequent }
  using capture = new Capture({ ...options, dir: join(base, 'home') })
  capture.copyAhead()
  capture.copyRest()
  const { root } = capture.finish()
  checkOut({ dir: join(base, `copy${++copies}`), packsDir, root, isDurable: false })
  return pathIn(`copy${copies}`)
}

test('a frequent snapshot has all rows of a large log, and leaves its stale end unread', () => {
  for (const dir of [packsDir, join(base, 'home/files/data')]) mkdirSync(dir, { recursive: true })
  using db = new Database(pathIn('home'))
  db.run('PRAGMA journal_mode = WAL; PRAGMA wal_autocheckpoint = 0; CREATE TABLE t (v)')
  let rows = 0
  const insert = (megabytes: number) => {
    db.run(`WITH n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT ${megabytes})
      INSERT INTO t SELECT zeroblob(1000000) FROM n`)
    rows += megabytes
  }
  const expectAllRows = () => {
    using copy = new Database(copyOfSnapshot(true))
    expect(copy.query('SELECT count(*) FROM t').values()).toEqual([[rows]])
    expect(copy.query('PRAGMA integrity_check').values()).toEqual([['ok']])
  }
  insert(18)
  expectAllRows()
  db.run('PRAGMA wal_checkpoint')
  for (const megabytes of [1, 9]) {
    insert(megabytes)
    expectAllRows()
  }

  const markAt = 2 * partBytes + 5000
  const fd = openSync(`${pathIn('home')}-wal`, 'r+')
  writeSync(fd, 'mark', markAt)
  closeSync(fd)
  const hasMark = (path: string) => readFileSync(`${path}-wal`).includes('mark', markAt)
  expect([hasMark(copyOfSnapshot(true)), hasMark(copyOfSnapshot(false))]).toEqual([false, true])
})
