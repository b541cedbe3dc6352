import { expect, test } from 'bun:test'
import { chmodSync, mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { hashBuildContext } from '../../src/bundler/build-context.ts'

function makeDir(): Disposable & { readonly path: string } {
  const path = mkdtempSync(join(tmpdir(), 'fnd-context-'))
  return { path, [Symbol.dispose]: () => rmSync(path, { recursive: true }) }
}

const hashOf = (dir: string) => hashBuildContext(dir, 'Dockerfile', () => false)

test.each([
  ['package-lock.json', {}, true],
  ['.env.production', {}, true],
  ['node_modules/a/index.js', {}, true],
  ['.git/index', {}, false],
  ['log/a.txt', { '.dockerignore': '/log/' }, false],
  ['src/log/a.txt', { '.dockerignore': 'log' }, true],
  ['README.md', { '.dockerignore': 'readme.md' }, true],
  ['app/(admin)/c++/a', { '.dockerignore': 'app/(admin)/c++' }, false],
  ['a/b/kept.txt', { '.dockerignore': '*\n!a/b/kept.txt' }, true],
  ['a/b/kept.txt', { '.dockerignore': 'a\n!**/*.txt' }, true],
  ['a/b/other.txt', { '.dockerignore': '*\n!a/b/kept.txt' }, false],
  ['a.txt', { '.dockerignore': 'a.txt', 'Dockerfile.dockerignore': 'b.txt' }, true],
])('a change of %s with %j counts: %p', async (file, rules, counts) => {
  using dir = makeDir()
  for (const [name, text] of Object.entries({ ...rules, [file]: 'old' })) {
    await Bun.write(join(dir.path, name), text)
  }
  const before = await hashOf(dir.path)
  await Bun.write(join(dir.path, file), 'new')
  expect((await hashOf(dir.path)) !== before).toBe(counts)
})

test('an execute bit counts, and an unreadable directory is left to the build', async () => {
  using dir = makeDir()
  for (const name of ['start', 'pgdata/base']) await Bun.write(join(dir.path, name), '')
  chmodSync(join(dir.path, 'pgdata'), 0)
  using _reopen = { [Symbol.dispose]: () => chmodSync(join(dir.path, 'pgdata'), 0o700) }
  const before = await hashOf(dir.path)
  chmodSync(join(dir.path, 'start'), 0o755)
  expect(await hashOf(dir.path)).not.toBe(before)
})
