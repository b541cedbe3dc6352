import { expect, test } from 'bun:test'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { glibcMin, oldLibraryMessage } from '../../src/store/disk/lmdb-addon.ts'
import { temporaryDir } from './sample.ts'

test('lmdb reads into a small buffer, and reads longer records intact', () => {
  using dir = temporaryDir()
  const sizes = ['10', '65512', '65513', '200000', '8388608', '65536', '5']
  const fixture = join(import.meta.dir, 'fixtures', 'small-buffer.ts')
  const run = Bun.spawnSync([process.execPath, fixture, dir.path, ...sizes])
  expect(run.stderr.toString()).toBe('')
  const output = JSON.parse(run.stdout.toString())
  expect(output).toEqual({ byteLength: 65536, isUsed: true, sizes, alike: sizes.map(() => true) })
})

test('the package and the manual state the library versions that the addon needs', () => {
  const read = (path: string) => readFileSync(join(import.meta.dir, '../..', path), 'latin1')
  const addon = read(`node_modules/@lmdb/lmdb-linux-${process.arch}/node.napi.glibc.node`)
  const newest = (minors: RegExp) => Math.max(...(addon.match(minors) ?? []).map(Number))
  expect(`2.${newest(/(?<=GLIBC_2\.)\d+/g)}`).toBe(glibcMin)
  const ofGcc11 = 29
  expect(newest(/(?<=GLIBCXX_3\.4\.)\d+/g)).toBe(ofGcc11)
  expect(read('packaging/debian/control')).toContain(
    `libc6 (>= ${glibcMin}), libgcc-s1, libstdc++6 (>= 11)`,
  )
  for (const page of ['README.md', 'docs/topics/installing.md']) {
    expect(read(page)).toContain(`glibc ${glibcMin}`)
  }
})

test('the error names the library that is too old', () => {
  expect(oldLibraryMessage('2.28')).toContain('needs glibc 2.34 or later, and this system has 2.28')
  expect(oldLibraryMessage('2.34')).toContain('install libstdc++6')
})
