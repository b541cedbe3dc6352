/** Tests that installing a snapshot replaces the state atomically. */
import { Database } from 'bun:sqlite'
import { describe, expect, test } from 'bun:test'
import { cpSync, existsSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { StateDb } from '../../../src/store/state/db.ts'
import { queriesOf } from '../../../src/store/state/kinds.ts'
import { anApp, entryOf, installed, temporaryDir } from '../sample.ts'
import { confState, prepare } from './install-setup.ts'

const names = (db: StateDb) =>
  queriesOf(db.rows)
    .apps({}, { after: '', limit: 999 })
    .map(app => app.id)

describe('installing', () => {
  test('replaces rows, index, term, hash and configuration, and notifies', async () => {
    using dir = temporaryDir()
    const { template, name, stateHash } = await prepare(dir.path)
    using db = new StateDb(join(template, 'state.db'))
    const { rows } = db
    let resets = 0
    db.onReset(done => {
      resets += 1
      expect(rows.all('SELECT id FROM apps')).toHaveLength(49)
      done()
    })
    await installed(db, name)
    expect([db.appliedIndex, db.appliedTerm, db.stateHash]).toEqual([50, 4, stateHash])
    expect(db.confState).toEqual(confState)
    expect(resets).toBe(1)
    expect(names(db)).not.toContain('old1')
    expect(readdirSync(join(template, 'staged'))).toEqual([])
    db.apply([entryOf(51, { type: 'app.create', app: anApp('later') })])
    expect(names(db)).toContain('later')
    // Installs it again, like a startup that does not know whether it completed.
    await installed(db, name)
    expect([db.appliedIndex, resets]).toEqual([51, 1])
  })

  test('a missing or damaged snapshot is refused, and the state is kept', async () => {
    using dir = temporaryDir()
    const { template, name } = await prepare(dir.path)
    using db = new StateDb(join(template, 'state.db'))
    const staged = join(template, 'staged', name)
    const bytes = readFileSync(staged)
    writeFileSync(staged, bytes.subarray(0, bytes.length - 8192))
    await expect(installed(db, name)).rejects.toThrow(/cannot be installed.*new node/)
    rmSync(staged)
    await expect(installed(db, name)).rejects.toThrow(/file does not exist.*new node/)
    expect(names(db)).toEqual(['old1', 'old2', 'old3'])
  })

  test('a reader of the old state does not corrupt the new one', async () => {
    using dir = temporaryDir()
    const { template, name } = await prepare(dir.path)
    const path = join(template, 'state.db')
    const db = new StateDb(path)
    const readers = [{ readonly: true }, { readwrite: true }].map(mode => {
      const reader = new Database(path, mode)
      reader.run('BEGIN')
      expect(reader.query('SELECT count(*) AS count FROM apps').get()).toEqual({ count: 3 })
      return reader
    })
    await installed(db, name)
    db.apply([entryOf(51, { type: 'app.create', app: anApp('later') })])
    db.settle()
    for (const reader of readers) {
      expect(reader.query('SELECT count(*) AS count FROM apps').get()).toEqual({ count: 3 })
      reader.run('COMMIT')
      reader.close()
    }
    expect(existsSync(`${path}-wal`)).toBe(true)
    // Copies the state as a kill would leave it, without the checkpoint on close.
    const copy = join(dir.path, 'copy')
    cpSync(template, copy, { recursive: true })
    using again = new StateDb(join(copy, 'state.db'))
    expect(again.appliedIndex).toBe(51)
    db[Symbol.dispose]()
  })
})
