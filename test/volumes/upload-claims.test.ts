import { expect, test } from 'bun:test'
import { mkdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { addClaim, claimFileOf } from '../../src/exec/docker/files/upload-claims.ts'
import { listUploadSets } from '../../src/volumes/uploads/sets.ts'
import { temporaryDir } from '../store/sample.ts'

const source = { fnId: 'web', hash: '', targets: [] }
const mounts = { '/media': '0/media' }

function makeCopy(dir: string): string {
  mkdirSync(join(dir, '0/media'), { recursive: true })
  const manifest = { version: 1, kind: 'files', mounts: [{ target: '/media', isReadOnly: false }] }
  writeFileSync(join(dir, 'fnd.json'), JSON.stringify(manifest))
  return dir
}

function writeClaim(dir: string, path: string, mode = 0o600): void {
  const text = JSON.stringify({ ...source, mounts: { '/media': path } })
  writeFileSync(claimFileOf(dir), text, { mode })
}

test('a claim is not written through a link at its draft', () => {
  using scratch = temporaryDir()
  const [root, other] = [join(scratch.path, 'sets'), join(scratch.path, 'other')]
  const dir = makeCopy(join(root, 'a'))
  writeFileSync(other, 'unchanged')
  symlinkSync(other, `${claimFileOf(dir)}.partial`)
  addClaim(dir, source, ['/media'])
  expect(readFileSync(other, 'utf8')).toBe('unchanged')
  expect(listUploadSets(root)).toMatchObject([{ mounts }])
})

test.each<[string, (dir: string) => void]>([
  ['is not JSON', dir => writeFileSync(claimFileOf(dir), '{', { mode: 0o600 })],
  ['is a link', dir => symlinkSync('../b/claim.json', claimFileOf(dir))],
  ['is a directory', dir => mkdirSync(claimFileOf(dir))],
  ['was copied from a bundle', dir => writeClaim(dir, '0/media', 0o644)],
  ['names a path outside its copy', dir => writeClaim(dir, '../b/0/media')],
  [
    'names a path below a link',
    dir => {
      symlinkSync('../b/0', join(dir, '1'))
      writeClaim(dir, '1/media')
    },
  ],
])('a claim that %s counts for nothing, and affects no other set', (_name, damage) => {
  using root = temporaryDir()
  const dir = makeCopy(join(root.path, 'a'))
  addClaim(makeCopy(join(root.path, 'b')), source, ['/media'])
  damage(dir)
  const list = () => listUploadSets(root.path).map(set => [set.isDamaged, set.mounts])
  expect(list()).toEqual([
    [true, {}],
    [false, mounts],
  ])
  addClaim(dir, source, ['/media'])
  expect(list()).toEqual([
    [false, mounts],
    [false, mounts],
  ])
})
