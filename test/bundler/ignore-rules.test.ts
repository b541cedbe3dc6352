/** The `.fndignore` of a project applies to every kind of code below it. */
import { expect, test } from 'bun:test'
import { join } from 'node:path'
import { buildBundleContent, type CodeOptions } from '../../src/bundler/content.ts'
import { IgnoreRules } from '../../src/bundler/ignore-rules.ts'
import { packMountedFiles } from '../../src/bundler/mounted-files.ts'
import { buildInputsOf, refuseIgnoredFiles } from '../../src/cli/deploy/build/inputs.ts'
import { writeFiles } from '../files.ts'
import { temporaryDir } from '../store/sample.ts'

test.each([
  ['*.csv', '', 'a/b.csv', true],
  ['/apps/\\[web\\]/b.csv', '', 'b.csv', true],
  ['/b.csv', '', 'b.csv', false],
  ['*.csv', '!b.csv', 'a/b.csv', false],
  ['logs/', '!logs/', 'logs/today', false],
  ['', '/b.csv\r\n', 'a/b.csv', false],
  ['', '# note\r\nlogs/\r\n', 'a/logs/today', true],
  ['apps', '', 'index.html', false],
])('with %j at the top and %j below, %s is ignored: %p', (outer, inner, path, isIgnored) => {
  const files: Record<string, string> = {
    '/p/.fndignore': outer,
    '/p/apps/[web]/.fndignore': inner,
  }
  const rules = new IgnoreRules('/p/apps/[web]', '/p', file => files[file])
  expect(rules.ignores(`/p/apps/[web]/${path}`)).toBe(isIgnored)
})

function project(files: Record<string, string>) {
  const dir = temporaryDir()
  const data = { 'web/data/customers.csv': 'ada', 'web/data/prices.txt': '1' }
  writeFiles(dir.path, { '.fndignore': '*.csv\nnode_modules\n', ...data, ...files })
  return dir
}

const dataIn = (files: readonly { path: string }[]) =>
  files.flatMap(({ path }) => /data\/(.*)/.exec(path)?.[1] ?? [])

const reader = "export default () => require('fs').readFileSync('data/customers.csv')"

test.each<[string, Record<string, string>, CodeOptions]>([
  ['site', { 'web/index.html': '' }, {}],
  ['service', { 'web/Procfile': 'web: ./run' }, {}],
  ['function', { 'web/index.js': reader }, {}],
  ['program', { 'web/run': '#!/bin/sh\n' }, { exec: true, entry: 'run' }],
])('a %s leaves the file out, and says so', async (_, files, options) => {
  using dir = project(files)
  const given = { ...options, projectDir: dir.path }
  const content = await buildBundleContent(join(dir.path, 'web'), given)
  expect(dataIn(content.files)).toEqual(['prices.txt'])
  expect(content.notes).toContain('left out (.fndignore): data/customers.csv')
})

test('a function keeps its packages, and what --include names', async () => {
  using dir = project({
    'web/index.js': "export { default } from 'lib'",
    'web/node_modules/lib/index.js': 'module.exports = () => 1',
  })
  const options = { projectDir: dir.path, include: [join(dir.path, 'web/data')] }
  const { files } = await buildBundleContent(join(dir.path, 'web'), options)
  expect(files.map(one => one.path)).toContainValues([
    'node_modules/lib/index.js',
    'data/customers.csv',
  ])
})

test('a mounted folder leaves the file out', () => {
  using dir = project({})
  const mount = { source: join(dir.path, 'web'), target: '/srv', isReadOnly: true }
  const { files } = packMountedFiles([{ ...mount, projectDir: dir.path }], [])
  expect(dataIn(files)).toEqual(['prices.txt'])
})

test.each([
  [{ 'web/Dockerfile': 'COPY . .' }, true],
  [{ 'web/Dockerfile': 'COPY . .', 'web/.dockerignore': '**/*.csv' }, false],
  [{ 'web/Dockerfile': 'COPY data/prices.txt .' }, false],
])('the build of %j is refused: %p', (files, isRefused) => {
  using dir = project(files)
  const place = { dir: join(dir.path, 'web'), file: 'Dockerfile', projectDir: dir.path }
  const check = () =>
    refuseIgnoredFiles({ ...buildInputsOf({}, {}), ...place, image: '', owner: '' })
  if (isRefused) expect(check).toThrow('into the image: data/customers.csv')
  else expect(check).not.toThrow()
})
