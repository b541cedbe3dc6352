import { expect, test } from 'bun:test'
import { buildBundleContent, type CodeOptions } from '../../src/bundler/content.ts'
import { treeMaker } from '../files.ts'

const tree = treeMaker()

/** `files` has the given names, without the directory that the bundle keeps them in. */
async function bundle(names: string[], texts: Record<string, string>, options: CodeOptions = {}) {
  const dir = tree({ ...Object.fromEntries(names.map(name => [name, ''])), ...texts })
  const { files, notes = [] } = await buildBundleContent(dir, options)
  const paths = files.map(({ path }) => path.replace(/^(?:site|app)\//, ''))
  return { files: names.filter(name => paths.includes(name)), notes: notes.join('\n') }
}

test('a site publishes no deployment file, and names the other ignored files', async () => {
  const hidden = ['docker-compose.prod.yml', 'htpasswd', 'ops/compose.yaml', 'ops/nginx.conf']
  const published = ['index.html', 'NOTES.md', 'drafts/a.html', 'drafts/b.html', 'a/NOTES.md']
  const { files, notes } = await bundle([...hidden, ...published], {
    '.dockerignore': '*.md\ndrafts\n[invalid',
  })
  expect(files).toEqual(published)
  expect(notes).toContain(`left out (deployment file): ${hidden.join(', ')}`)
  expect(notes).toContain('.dockerignore names it: NOTES.md, drafts/;')
})

test('a site can still offer a Compose file to its readers', async () => {
  const names = ['index.html', 'compose.yml', 'examples/compose.yml', 'staff/htpasswd']
  expect((await bundle(names, {})).files).toEqual(['index.html', 'examples/compose.yml'])
  expect((await bundle(names, { '.fndignore': '!compose.yml' })).files).toContain('compose.yml')
})

test('a service keeps what a build makes, and loses the ignored keys', async () => {
  const kept = ['dist/a.js', 'node_modules/a/compose.yml', 'storage/dev.db', 'nginx.conf']
  const keys = ['config/master.key', 'config/credentials/production.key']
  const ignored = '/config/master.key\n**/credentials/*.key\ndist\nnode_modules\n/storage/*'
  const { files, notes } = await bundle(
    [...kept, ...keys],
    { '.dockerignore': ignored },
    { start: 'run' },
  )
  expect(files).toEqual(kept)
  expect(notes).toContain('RAILS_MASTER_KEY')
  expect(notes).toContain('.dockerignore names it: dist/, storage/dev.db;')
  expect((await bundle(keys, {}, { start: 'run' })).files).toEqual(keys)
})

test('a function loses them too', async () => {
  const texts = { 'index.js': 'export default () => 1', '.dockerignore': '*.yml' }
  const { files, notes } = await bundle(['compose.yml', 'other.yml'], texts)
  expect(files).toEqual(['other.yml'])
  expect(notes).toMatch(/deployment file\): compose.yml\n.*names it: other.yml; .* --exclude/)
})
