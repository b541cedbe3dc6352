import { Database } from 'bun:sqlite'
import { expect, test } from 'bun:test'
import { mkdirSync, mkdtempSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { checkDataIsReadable } from '../../src/cli/service/data-version.ts'
import { commandVersion } from '../../src/store/state/codec.ts'
import { prepareSchema, schemaVersion } from '../../src/store/state/schema.ts'
import { scratchDir } from '../files.ts'

const root = scratchDir()

function dataDirWith(sql: string): string {
  const dir = mkdtempSync(join(root, 'data'))
  mkdirSync(join(dir, 'store'))
  using db = new Database(join(dir, 'store/state.db'))
  prepareSchema(db, dir)
  db.run(sql)
  return dir
}

test.each([
  `UPDATE meta SET cluster_version = ${commandVersion + 1}`,
  `PRAGMA user_version = ${schemaVersion + 1}`,
])('the installer refuses data after %s', sql => {
  expect(() => checkDataIsReadable(dataDirWith(sql))).toThrow('a newer fnd has upgraded')
})

test('the installer accepts its own data, none, and a file that the server may repair', () => {
  const dir = dataDirWith(`UPDATE meta SET cluster_version = ${commandVersion}`)
  expect(() => checkDataIsReadable(dir)).not.toThrow()
  expect(() => checkDataIsReadable(root)).not.toThrow()
  writeFileSync(join(dir, 'store/state.db'), 'damaged'.repeat(1000))
  expect(() => checkDataIsReadable(dir)).not.toThrow()
})
