import { expect, test } from 'bun:test'
import { chmodSync, symlinkSync } from 'node:fs'
import { join } from 'node:path'
import { hashBuildContext } from '../../src/bundler/build-context.ts'
import { recipeInputsOf } from '../../src/cli/deploy/build/recipe-inputs.ts'
import { temporaryDir } from '../store/sample.ts'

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
  using dir = temporaryDir()
  for (const [name, text] of Object.entries({ ...rules, [file]: 'old' })) {
    await Bun.write(join(dir.path, name), text)
  }
  const before = await hashOf(dir.path)
  await Bun.write(join(dir.path, file), 'new')
  expect((await hashOf(dir.path)) !== before).toBe(counts)
})

test('an execute bit counts, and an unreadable directory is left to the build', async () => {
  using dir = temporaryDir()
  for (const name of ['start', 'pgdata/base']) await Bun.write(join(dir.path, name), '')
  chmodSync(join(dir.path, 'pgdata'), 0)
  using _reopen = { [Symbol.dispose]: () => chmodSync(join(dir.path, 'pgdata'), 0o700) }
  const before = await hashOf(dir.path)
  chmodSync(join(dir.path, 'start'), 0o755)
  expect(await hashOf(dir.path)).not.toBe(before)
})

test('read permissions count, but not the write bit of the group', async () => {
  using dir = temporaryDir()
  await Bun.write(join(dir.path, 'conf'), '')
  const hashWith = (mode: number): Promise<string> => {
    chmodSync(join(dir.path, 'conf'), mode)
    return hashOf(dir.path)
  }
  expect(await hashWith(0o600)).not.toBe(await hashWith(0o644))
  expect(await hashWith(0o664)).toBe(await hashWith(0o644))
})

test.each([
  ['COPY docker/init.sql /db', false],
  ['COPY --from=build . /', false],
  ['COPY db/*.conf /', false],
  ['RUN --mount=type=cache,target=/a true', false],
  ['RUN --mount=type=bind,source=web,target=/a true', false],
  ['RUN --mount=target=/a true', true],
  ['copy --chown=1 a \\\r\n# why\r\n\r\n ./db/ /', true],
  ['ADD ["d?/*.sql", "/"]', true],
  ['COPY . /', true],
  ['COPY $DIR /', true],
  ['COPY link/a.sql /', true],
])('%j reads db/a.sql: %p', async (line, counts) => {
  using dir = temporaryDir()
  symlinkSync('db', join(dir.path, 'link'))
  const { paths } = recipeInputsOf(`FROM a\n${line}`, {})
  const hashWith = async (text: string): Promise<string> => {
    await Bun.write(join(dir.path, 'db/a.sql'), text)
    return hashBuildContext(dir.path, 'Dockerfile', () => false, paths)
  }
  expect((await hashWith('old')) !== (await hashWith('new'))).toBe(counts)
})

test('the images of a build have their arguments filled in, and are not its stages', () => {
  const recipe = 'ARG A=base B=1\nFROM $A:$B AS one\nFROM one\nCOPY --from=assets a b'
  expect(recipeInputsOf(recipe, { B: '2' }).images).toEqual(['base:2', 'assets'])
})
