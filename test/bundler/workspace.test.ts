/** Which packages of a workspace `--build` builds, and which a service's bundle has. */
import { expect, test } from 'bun:test'
import { join, relative } from 'node:path'
import { buildBundleContent } from '../../src/bundler/content.ts'
import { buildSteps } from '../../src/cli/deploy/build/steps.ts'
import { treeMaker } from '../files.ts'

const tree = treeMaker()
const build = { build: 'x' }

function workspaceWith(rootScripts: object, files: Record<string, string> = {}): string {
  const packages = {
    '.': { workspaces: ['apps/*', 'libs/*'], scripts: rootScripts },
    'apps/web': {
      name: 'web',
      scripts: { ...build, db: 'npm run up -w db' },
      dependencies: { a: '*' },
    },
    'apps/other': { name: 'other', scripts: build, dependencies: { b: '*' } },
    'libs/a': { name: 'a', scripts: build, peerDependencies: { alias: 'workspace:b@*' } },
    'libs/b': { name: 'b', scripts: build },
    'libs/db': { name: 'db', scripts: { ...build, up: 'x' } },
  }
  const manifests = Object.entries(packages).map(([dir, json]) => [
    `${dir}/package.json`,
    JSON.stringify(json),
  ])
  return tree({ ...Object.fromEntries(manifests), 'apps/web/server.js': '', ...files })
}

function builtFor(root: string, dir = 'apps/web'): string {
  const steps = buildSteps(join(root, dir)).filter(({ kind }) => kind !== 'install')
  return steps.map(step => relative(root, step.dir) || '.').join(' ')
}

test.each([
  [{}, ''],
  [{ build: 'npm run build --workspaces --if-present' }, ''],
  [{ build: 'npm run libs && turbo run build', libs: 'pnpm --filter "./libs/*" build' }, ''],
  [{ build: 'tsc -b' }, '. '],
  [{ build: 'prisma generate && pnpm -r build' }, '. '],
  [{ build: 'npm run compile --workspaces' }, '. '],
  [{ build: 'npm run build' }, '. '],
])('with the root scripts %j, dependencies are built in order', (scripts, root) => {
  expect(builtFor(workspaceWith(scripts))).toBe(`${root}libs/b libs/a apps/web`)
})

test('a service at the root runs its own script, or else those of all packages', () => {
  expect(builtFor(workspaceWith({ build: 'pnpm -r build' }), '.')).toBe('.')
  expect(builtFor(workspaceWith({}), '.')).toBe('libs/b libs/db apps/other libs/a apps/web')
})

test.each([
  'pnpm --filter db up',
  `DEBUG=1 npm run up -w libs/db && echo $\{DONE:-done}`,
  'cd ../.. ; npm run up --workspaces --if-present',
  'yarn workspace db up',
  'pnpm -F db exec node up.js',
  'npm run db',
])('the release command %s gets its package built and uploaded', async release => {
  const root = workspaceWith(
    {},
    { 'apps/web/Procfile': `web: node server.js\nrelease: ${release}` },
  )
  expect(builtFor(root)).toBe('libs/db libs/b libs/a apps/web')
  const { files } = await buildBundleContent(join(root, 'apps/web'), {})
  expect(
    files.flatMap(({ path }) => /^app\/(.*)package.json$/.exec(path)?.[1] ?? []).sort(),
  ).toEqual(['', 'apps/web/', 'libs/db/'])
})

test('a package.json that cannot be read is named', () => {
  const root = workspaceWith({}, { 'libs/b/package.json': '{' })
  expect(() => builtFor(root)).toThrow(/cannot read .*libs\/b\/package.json/)
})
