import { expect, test } from 'bun:test'
import { type FolderAccess, folderAccessOf } from '../../src/model/named-volumes/subfolders.ts'

const root = { uid: 0, gid: 0 }
const writer = { uid: 33, gid: 33 }
const of = (uid: number, gid: number, mode: number): FolderAccess => ({ uid, gid, mode })

test.each<[string, FolderAccess, FolderAccess]>([
  ["root's folder", of(0, 0, 0o755), of(33, 33, 0o755)],
  ["another user's folder", of(5, 5, 0o755), of(5, 33, 0o775)],
  ['a folder of two other users', of(5, 6, 0o775), of(5, 6, 0o777)],
  ["a database's folder", of(999, 999, 0o700), of(999, 999, 0o700)],
  ['the folder of a database that runs as root', of(0, 0, 0o750), of(0, 0, 0o750)],
])('what a service that is not root makes of %s', (_name, present, expected) => {
  expect(folderAccessOf({ present, inherited: undefined, stated: {}, writer, root })).toEqual(
    expected,
  )
})

test('without a writer, a new folder is like its parent, unless it states more', () => {
  const facts = { present: of(0, 0, 0o755), inherited: of(33, 33, 0o770), writer: undefined, root }
  expect(folderAccessOf({ ...facts, stated: {} })).toEqual(of(33, 33, 0o770))
  expect(folderAccessOf({ ...facts, stated: { mode: '777' } })).toEqual(of(33, 33, 0o777))
})
