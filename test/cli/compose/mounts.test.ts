import { expect, test } from 'bun:test'
import { uploadsKey } from '../../../src/cli/compose/project.ts'
import type { MountHistory } from '../../../src/cli/compose/translate/mounts.ts'
import { withWeb } from './read.ts'

function mount(entries: string, file?: string, top = '', history?: Partial<MountHistory>) {
  const result = withWeb(`volumes: [${entries}]`, file ? { [file]: 'x' } : {}, top, history)
  return { ...result, fields: result.fn().fields }
}

// Stored data is found by these names, so they must never change.
test.each([
  ['./data:/a', undefined, 'folder.data:/a'],
  ['$PWD/data/:/a/', undefined, 'folder.data:/a'],
  ['./data/db:/a:ro', 'data/db/more/.gitkeep', 'folder.data.db:/a:ro'],
  ['./data.d:/a', undefined, 'folder.data.d-5a237c:/a'],
  ['/app/cache', undefined, 'web.app.cache:/app/cache'],
])('%s becomes a volume', (entry, file, volume) => {
  const { fields, refusals } = mount(entry, file)
  expect([fields.named_volumes, fields.files, refusals]).toEqual([volume, undefined, []])
})

test.each([
  ['./site.conf:/etc/site.conf', 'site.conf'],
  ['./db:/docker-entrypoint-initdb.d', 'db/schema.sql'],
  ['./data:/data:ro', 'data/places.sqlite'],
  ['../src:/code', '../src/main.py'],
])('%s is uploaded', (entry, file) => {
  const { fields, refusals, notes } = mount(entry, file)
  expect([fields.files?.length, fields.named_volumes, refusals]).toEqual([1, undefined, []])
  expect(notes.includes('is discarded')).toBe(!entry.endsWith(':ro'))
})

test.each([
  ['./pg:/a:ro', 'pg/17/PG_VERSION', 'fnd volumes cp pg shop/web:/a'],
  ['./uploads:/a', 'uploads/cat.jpg', 'looks like live data'],
  ['./x:/var/lib/x', 'x/rows', 'looks like live data'],
  ['.:/code', 'db.sqlite3', 'it has db.sqlite3'],
  ['./app.db:/app.db', 'app.db', 'only a folder can be a volume'],
  ['./nginx.conf:/etc/nginx.conf', undefined, 'does not exist'],
  ['/srv/data:/data', undefined, 'nothing of its host'],
  ['../etc:/a:ro', '/etc/passwd', 'nothing of its host'],
  ['~/.ssh:/keys', undefined, 'nothing of its host'],
  ['./data:/a, ./data/part:/b', undefined, 'a volume apart from that of ./data'],
])('%s is refused', (entry, file, reason) => {
  expect(mount(entry, file).refusals).toEqual([expect.stringContaining(reason)])
})

test('x-fnd decides for a folder with data', () => {
  const chosen = (choice: string) =>
    mount('./data:/a', 'data/rows', `x-fnd: {mounts: {data/: ${choice}}}`)
  expect(chosen('volume').fields.named_volumes).toBe('folder.data:/a')
  expect(chosen('volume').notes).toMatch(/^warning: .*fnd volumes cp data shop\/web:\/a$/m)
  expect(chosen('upload').fields.files).toEqual([
    { source: '/shop/data', target: '/a', read_only: false },
  ])
  expect(chosen('omit').fields).not.toContainAnyKeys(['files', 'named_volumes'])
})

test('a folder stays what it has become', () => {
  const filled = mount('./x:/a', 'x/file', '', { volumes: new Set(['folder.x']) })
  expect(filled.fields.named_volumes).toBe('folder.x:/a')
  expect(filled.notes).toContain('./x stays a volume')
  const uploads = new Set([String(mount('./x:/a', 'x/file').fields.annotations?.[uploadsKey])])
  expect(mount('./x:/a', undefined, '', { uploads }).refusals.join()).toContain('now missing')
})

test('a volume that nothing fills, and one within an upload, are pointed out', () => {
  expect(mount('./dist:/a:ro').notes).toContain('warning: ./dist has no files')
  const { notes } = mount('.:/code, ./x:/a', 'x/file', '', { volumes: new Set(['folder.x']) })
  expect(notes).toContain('the data in ./x lies within the uploaded folder .;')
})

test('an upload that contains an env file is pointed out', () => {
  const { notes } = withWeb('env_file: conf/a.env, volumes: [./conf:/a]', { 'conf/a.env': 'A=b' })
  expect(notes).toContain('conf/a.env is in the uploaded folder')
})
