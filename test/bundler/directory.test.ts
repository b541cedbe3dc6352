import { expect, test } from 'bun:test'
import { mkdirSync, mkdtempSync, symlinkSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { describeLeftOut, listDirectory } from '../../src/bundler/directory/list.ts'
import { scratchDir } from '../files.ts'

const scratch = scratchDir()

/** A name that ends in `/` is a directory, and a text that starts with `-> ` a link. */
function write(files: Record<string, string>): string {
  const root = mkdtempSync(join(scratch, 'project-'))
  for (const [name, text] of Object.entries(files)) {
    const path = join(root, name)
    mkdirSync(name.endsWith('/') ? path : dirname(path), { recursive: true })
    if (text.startsWith('-> ')) symlinkSync(text.slice(3).replace('$ROOT', root), path)
    else if (!name.endsWith('/')) writeFileSync(path, text)
  }
  return root
}

function list(dir: string, include: string[] = []) {
  const found = listDirectory(dir, { include: include.map(path => join(dir, path)) })
  return {
    ...found,
    paths: found.files.map(({ path }) => path).sort(),
    targets: Object.fromEntries(found.links.map(({ path, target }) => [path, target])),
    reasons: Object.fromEntries(found.leftOut.map(({ path, reason }) => [path, reason])),
  }
}

const key = `-----BEGIN ${'PRIVATE'} KEY-----`
const needs = (...names: string[]) =>
  JSON.stringify({ dependencies: Object.fromEntries(names.map(name => [name, '*'])) })

test('everything is listed, except what is secret, cached or of this machine', () => {
  const dir = write({
    'fnd.json': '',
    '.next/server.js': '',
    '.next/cache/x': '',
    'uploads/': '',
    '.git/HEAD': '',
    '.env.local': '',
    settings: '-> .env.local',
    'tls/key.pem': key,
    'tls/cert.pem': 'certificate',
    'node_modules/a/test.pem': key,
    'node_modules/a/.env': '',
    'node_modules/.cache/x': '',
    'node_modules/.bin/a': '-> $ROOT/node_modules/a/test.pem',
    'data/admin.token': '',
    gone: '-> nowhere',
    outside: '-> ..',
  })
  using _socket = Bun.listen({ unix: join(dir, 'app.sock'), socket: { data() {} } })
  const found = list(dir)
  expect(found.cwd).toBe('app')
  expect(found.paths).toEqual([
    'app/.next/server.js',
    'app/fnd.json',
    'app/node_modules/a/.env',
    'app/node_modules/a/test.pem',
    'app/tls/cert.pem',
  ])
  expect(found.dirs).toContain('app/uploads')
  expect(found.targets).toEqual({ 'app/node_modules/.bin/a': '../a/test.pem' })
  expect(found.reasons).toEqual({
    '.env.local': 'environment file',
    '.git': 'version control',
    '.next/cache': 'build cache',
    'app.sock': 'socket, pipe or device',
    data: 'data directory of fnd',
    gone: 'dangling link',
    'node_modules/.cache': 'build cache',
    outside: 'link to outside the project',
    settings: 'dangling link',
    'tls/key.pem': 'private key',
  })
  expect(describeLeftOut(found.leftOut)).toContain(
    'left out (build cache): .next/cache, node_modules/.cache',
  )
})

test('.fndignore leaves files out, and ! and --include bring them back', () => {
  const dir = write({
    '.fndignore': '*.log\n/docs/\n!.env.example\n.fndignore\n',
    'a/b.log': '',
    'a/docs/c': '',
    'docs/d': '',
    'docs/e': '',
    '.env.example': '',
    'key.pem': key,
    'data/admin.token': '',
  })
  const found = list(dir, ['key.pem', 'docs/e'])
  expect(found.paths).toEqual(['app/.env.example', 'app/a/docs/c', 'app/docs/e', 'app/key.pem'])
  expect(Object.keys(found.reasons)).toEqual(['.fndignore', 'a/b.log', 'data', 'docs'])
  expect(() => list(dir, ['data/admin.token'])).toThrow('cannot be deployed')
  expect(() => list(dir, ['none'])).toThrow('no such file')
})

test('a workspace brings its hoisted packages, and the linked ones that are used', () => {
  const root = write({
    'package.json': '{}',
    'README.md': '',
    'apps/web/package.json': needs('ui', 'hoisted'),
    'apps/other/package.json': '{}',
    'packages/ui/package.json': needs('base'),
    'packages/ui/.env': '',
    'packages/base/package.json': '{}',
    'node_modules/hoisted/index.js': '',
    'node_modules/base': '-> ../packages/base',
    'node_modules/other': '-> ../apps/other',
    'node_modules/ui': '-> ../packages/ui',
  })
  const found = list(join(root, 'apps/web'))
  expect(found.cwd).toBe('app/apps/web')
  expect(found.paths).toEqual([
    'app/apps/web/package.json',
    'app/node_modules/hoisted/index.js',
    'app/package.json',
    'app/packages/base/package.json',
    'app/packages/ui/package.json',
  ])
  expect(found.reasons).toEqual({
    '../../node_modules/other': 'unused workspace package',
    '../../packages/ui/.env': 'environment file',
  })
})

test("pnpm's links bring its store", () => {
  const root = write({
    'web/package.json': needs('a'),
    'web/node_modules/a': '-> ../../node_modules/.pnpm/a@1/node_modules/a',
    'node_modules/.pnpm/a@1/node_modules/a/index.js': '',
    'node_modules/.pnpm/a@1/node_modules/b': '-> ../../b@1/node_modules/b',
    'node_modules/.pnpm/b@1/node_modules/b/index.js': '',
  })
  const found = list(join(root, 'web'))
  expect(found.paths).toContain('app/node_modules/.pnpm/b@1/node_modules/b/index.js')
  expect(found.targets).toEqual({
    'app/web/node_modules/a': '../../node_modules/.pnpm/a@1/node_modules/a',
    'app/node_modules/.pnpm/a@1/node_modules/b': '../../b@1/node_modules/b',
  })
})

test("a virtual environment uses the server's Python", () => {
  const root = write({
    'pyenv/python3.12': '',
    'web/.env/pyvenv.cfg': 'home = /home/me/pyenv\n',
    'web/.env/bin/python': '-> $ROOT/pyenv/python3.12',
    'web/.env/bin/serve': '#!/home/me/web/.env/bin/python\nimport serve\n',
  })
  const found = list(join(root, 'web'))
  expect(found.venvs).toEqual(['app/.env'])
  expect(found.targets).toEqual({ 'app/.env/bin/python': '/usr/bin/python3.12' })
  expect(found.files.map(({ content }) => String(content)).join()).not.toContain('/home/me')
})
