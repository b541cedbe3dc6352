import { expect, test } from 'bun:test'
import { rmSync, symlinkSync } from 'node:fs'
import { join } from 'node:path'
import type { CliError } from '../../src/base/cli-error.ts'
import { packMountedFiles } from '../../src/bundler/mounted-files.ts'
import { scratchDir, treeMaker } from '../files.ts'

const root = scratchDir()
const folderOf = treeMaker(root)

const pack = (source: string, target = '/app', others: string[] = []) =>
  packMountedFiles([{ source, target, isReadOnly: true }], others)

test('what a volume hides of a folder is not uploaded, but its mount point is', () => {
  const files = { 'a.php': '', 'data/PG_VERSION': '', '.git/HEAD': '', 'x.log': '' }
  const packed = pack(folderOf({ ...files, '.fndignore': '*.log' }), '/app', ['/app/data'])
  expect(packed.files.map(one => one.path).sort()).toEqual(['0/app/.fndignore', '0/app/a.php'])
  expect(packed.dirs).toEqual(['0/app', '0/app/data'])
})

test('a link may be the source or stay inside it', () => {
  const dir = folderOf({ 'conf/a': '', other: '' })
  symlinkSync('conf', join(dir, 'current'))
  symlinkSync('a', join(dir, 'conf/b'))
  expect(pack(join(dir, 'current')).links).toEqual([{ path: '0/app/b', target: 'a' }])
  expect(pack(join(dir, 'conf')).manifest).not.toHaveProperty('hasOuterLinks')
})

/** Packs Laravel's `public`, whose `storage` is a link, for a service that mounts it at `at`. */
function packPublic(dir: string, link: string, at: string, mounts: Record<string, string>) {
  rmSync(join(dir, 'public/storage'), { force: true })
  symlinkSync(link, join(dir, 'public/storage'))
  const others = Object.entries(mounts).map(([name, target]) => ({
    source: join(dir, name),
    target,
  }))
  return packMountedFiles(
    [{ source: join(dir, 'public'), target: at, isReadOnly: true }],
    [],
    others,
  )
}

test.each<[string, string, Record<string, string>]>([
  ['/app/public/img', '/app/public', {}],
  ['/app/storage/app/public', '/app/public', { storage: '/app/storage' }],
  ['../storage/app/public', '/app/public', { storage: '/app/storage' }],
  ['../storage/app/public', '/usr/share/nginx/html', { '.': '/var/www' }],
])('the link to %s in %s is kept with the mounts %j', (link, at, mounts) => {
  const { links } = packPublic(folderOf({ 'public/a': '' }), link, at, mounts)
  expect(links?.map(one => one.target)).toEqual([link])
})

test('a link that leads into no mount is refused, with a command that repairs it', () => {
  const dir = folderOf({ 'public/a': '', 'storage/app/a': '' })
  const hintOf = (link: string, mounts: Record<string, string>): unknown => {
    try {
      return packPublic(dir, link, '/app/public', mounts)
    } catch (error) {
      return (error as CliError).hint
    }
  }
  const link = join(dir, 'public/storage')
  expect(hintOf(join(dir, 'storage/app'), { storage: '/app/storage' })).toContain(
    `ln -sfn ../storage/app ${link};`,
  )
  expect(hintOf('../storage/app', { storage: '/data' })).toContain(`ln -sfn /data/app ${link};`)
  expect(hintOf('../storage/app', {})).toContain('mount its target at /app/storage/app;')
  expect(hintOf('/app/public/../../etc', {})).toContain(join(dir, 'public/.fndignore'))
})

test('a missing source and a target that cannot work are named', () => {
  expect(() => pack(join(root, 'absent'))).toThrow('absent for /app: it does not exist')
  expect(() => pack(root, '/proc/sys')).toThrow('nothing can be mounted at /proc/sys')
  expect(() => pack(folderOf({ a: '' }), '/app', ['/app/b'])).toThrow('lacks the mount point')
  expect(() => pack(root, '/app', ['/app'])).toThrow('two things are mounted at /app')
})
