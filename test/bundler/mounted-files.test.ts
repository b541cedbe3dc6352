import { afterAll, expect, test } from 'bun:test'
import { mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { packMountedFiles } from '../../src/bundler/mounted-files.ts'

const root = mkdtempSync(join(tmpdir(), 'fnd-mounted-'))
afterAll(() => rmSync(root, { recursive: true }))

function folderOf(files: Record<string, string>): string {
  const dir = mkdtempSync(join(root, 'project-'))
  for (const [path, text] of Object.entries(files)) {
    mkdirSync(dirname(join(dir, path)), { recursive: true })
    writeFileSync(join(dir, path), text)
  }
  return dir
}

const pack = (source: string, target = '/app', others: string[] = []) =>
  packMountedFiles([{ source, target, isReadOnly: true }], others)

test('what a volume hides of a folder is not uploaded, but its mount point is', () => {
  const files = { 'a.php': '', 'data/PG_VERSION': '', '.git/HEAD': '', 'x.log': '' }
  const packed = pack(folderOf({ ...files, '.fndignore': '*.log' }), '/app', ['/app/data'])
  expect(packed.files.map(one => one.path).sort()).toEqual(['0/app/.fndignore', '0/app/a.php'])
  expect(packed.dirs).toEqual(['0/app', '0/app/data'])
})

test('a link may be the source or stay inside it, but not leave it', () => {
  const dir = folderOf({ 'conf/a': '', other: '' })
  symlinkSync('conf', join(dir, 'current'))
  symlinkSync('a', join(dir, 'conf/b'))
  expect(pack(join(dir, 'current')).links).toEqual([{ path: '0/app/b', target: 'a' }])
  symlinkSync('../other', join(dir, 'conf/c'))
  expect(() => pack(join(dir, 'conf'))).toThrow('outside the mounted folder')
})

test('a missing source and a target that cannot work are named', () => {
  expect(() => pack(join(root, 'absent'))).toThrow('absent for /app: it does not exist')
  expect(() => pack(root, '/proc/sys')).toThrow('nothing can be mounted at /proc/sys')
  expect(() => pack(folderOf({ a: '' }), '/app', ['/app/b'])).toThrow('lacks the mount point')
  expect(() => pack(root, '/app', ['/app'])).toThrow('two things are mounted at /app')
})
