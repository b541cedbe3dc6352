import { expect, test } from 'bun:test'
import type { MountHistory } from '../../../src/cli/compose/mounts/sources.ts'
import { uploadsKey } from '../../../src/cli/compose/project.ts'
import type { FuncFile } from '../../../src/cli/project/format.ts'
import { namedMounts } from '../../../src/model/settings/container-setting-types.ts'
import { read, withWeb } from './read.ts'

function mount(entries: string, file?: string, top = '', history?: Partial<MountHistory>) {
  const result = withWeb(`volumes: [${entries}]`, file ? { [file]: 'x' } : {}, top, history)
  return { ...result, fields: result.fn().fields }
}

/** What the server has after a deploy of these fields. */
function historyOf({ named_volumes = '', volume_options, annotations }: FuncFile) {
  const mounts = (namedMounts.read(named_volumes) ?? []).map(one => {
    const { subpath, sync } = volume_options?.[one.target] ?? {}
    return { ...one, dir: one.name, subpath, isSynced: sync }
  })
  return {
    volumes: new Set(mounts.map(one => one.name)),
    uploads: new Set(String(annotations?.[uploadsKey]).split(',')),
    layouts: new Map([['web', { volume: 'web', mounts }]]),
  }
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
  ['./site.conf:/a', 'site.conf', /^file\.site\.conf-\w{6}:\/a$/, 'site.conf'],
  ['./app.db:/a', 'app.db', /^file\.app\.db-\w{6}:\/a$/, 'app.db'],
  ['./public/system:/a', 'public/system/cat.jpg', /^project\.public\.system:\/a$/, undefined],
  ['./uploads:/a', 'uploads/cat.jpg', /^project\.uploads:\/a$/, undefined],
  ['../src:/a', '../src/main.py', /^project\.src-\w{6}:\/a$/, undefined],
])('%s is synced with a volume, and only uploaded with :ro', (entry, file, volume, subpath) => {
  const { fields, refusals, notes } = mount(entry, file)
  expect([fields.files?.length, refusals]).toEqual([1, []])
  expect(fields.named_volumes).toMatch(volume)
  expect(fields.volume_options).toEqual({ '/a': { sync: true, ...(subpath && { subpath }) } })
  expect(notes).toMatch(/^web: pauses in a deploy.*add :ro$/m)
  const history = historyOf(fields)
  const readOnly = mount(`${entry}:ro`, file, '', history)
  expect([readOnly.fields.files?.length, readOnly.fields.named_volumes]).toEqual([1, undefined])
  expect(readOnly.notes).toContain('stays in the volume')

  const missing = mount(entry, undefined, '', history)
  expect([missing.fields.named_volumes, missing.fields.files, missing.refusals]).toEqual([
    fields.named_volumes,
    undefined,
    [],
  ])
  expect(missing.notes).toContain('keeps all its files')
  expect(mount(entry, file, '', historyOf(missing.fields)).fields).toEqual(fields)
})

test('paths inside each other share a volume, which keeps them when the outer mount goes', () => {
  const files = { 'app/code': '', 'app/static/a': '', 'app/rows/.gitkeep': '' }
  const { fields } = withWeb('volumes: [./app:/a, ./app/static:/b:ro, ./app/rows:/c]', files).fn()
  expect(fields.named_volumes).toBe('project.app:/a,project.app:/b:ro,project.app:/c')
  expect(fields.volume_options).toEqual({
    '/a': { sync: true, ignore: ['rows'] },
    '/b': { sync: true, subpath: 'static' },
    '/c': { subpath: 'rows' },
  })
  const later = mount('./app/rows:/c', 'app/rows/PG_VERSION', '', historyOf(fields))
  expect([later.fields.named_volumes, later.refusals]).toEqual(['project.app:/c', []])
  expect(later.fields.volume_options).toEqual({ '/c': { subpath: 'rows' } })
  expect(mount('./x:/a:ro, ./x/up:/b', 'x/a').fields.named_volumes).toBe(
    'project.x:/a:ro,project.x:/b',
  )
})

test('services whose data is stored apart still deploy, each with its own copy', () => {
  const services = { web: './x:/a', db: './x:/a', front: './x:/a:ro' }
  const entries = Object.entries(services).map(([name, entry]) => [
    name,
    { image: 'a', volumes: [entry] },
  ])
  const layouts = new Map(Object.keys(services).map(name => [name, { volume: name, mounts: [] }]))
  const text = JSON.stringify({ services: Object.fromEntries(entries) })
  const { project, notes } = read({ 'compose.yaml': text, 'x/a': '' }, { layouts })
  expect(project.fns.map(one => one.fields.named_volumes)).toEqual([
    'project.x:/a',
    expect.stringMatching(/^project\.x\.own-\w+:\/a$/),
    undefined,
  ])
  expect(notes).toContain('fnd volumes merge shop/db shop/web')
})

test('a reader keeps its volume while the writer is in an inactive profile', () => {
  const history = historyOf(mount('./x:/a', 'x/a').fields)
  for (const layout of [...history.layouts.values()]) history.layouts.set('certbot', layout)
  expect(mount('./x:/a:ro', 'x/a', '', history).fields.named_volumes).toBe('project.x:/a:ro')
})

test('no hint copies a local database over the files that the server has', () => {
  const { refusals } = mount('./x:/a', 'x/a.db-wal', '', historyOf(mount('./x:/a', 'x/a').fields))
  expect(refusals).toEqual([expect.not.stringContaining('fnd volumes cp')])
})

test.each([
  ['x/db.key', ':ro', { mode: 0o640 }, { mode: '600', default_owner: '501:20' }],
  ['x/tls', ':ro', { mode: 0o640, uid: 0, gid: 70 }, { mode: '640', owner: '0:70' }],
  ['x/db.key', '', { mode: 0o644 }, undefined],
  ['x/up/page', '', { mode: 0o600 }, undefined],
  ['x/up', '', { mode: 0o777 }, { mode: '777' }],
  ['x/up', '', { uid: 33, gid: 33 }, { owner: '33:33' }],
  ['x/up', ':ro', { uid: 33, gid: 33 }, undefined],
])('the mode of %s%s with %o is %o', (path, suffix, access, expected) => {
  const files = {
    'compose.yaml': `services: {web: {image: a, volumes: ['./x:/x${suffix}']}}`,
    'x/db.key': '',
    'x/tls': '-----BEGIN EC PRIVATE KEY-----\n',
    'x/up/page': '',
  }
  const { fields } = read(files, { stats: { [path]: access } }).fn()
  expect<unknown>(fields.file_modes).toEqual(expected && { [`/${path}`]: expected })
})

test('a database that .fndignore names does not keep its folder from being synced', () => {
  const files = { 'x/code': '', 'x/a.db-wal': '' }
  expect(withWeb('volumes: [./x:/a]', files).refusals.join()).toContain('it has a.db-wal')
  expect(withWeb('volumes: [./x:/a]', { ...files, 'x/.fndignore': 'a.db*' }).refusals).toEqual([])
  expect(withWeb('volumes: [./x:/a]', { ...files, '.fndignore': '/x/a.db*' }).refusals).toEqual([])
})

test.each([
  ['./pg:/a:ro', 'pg/17/PG_VERSION', 'fnd volumes cp pg shop/web:/a'],
  ['./nginx.conf:/etc/nginx.conf', undefined, 'does not exist'],
  ['/srv/data:/data', undefined, 'nothing of its host'],
  ['../etc:/a:ro', '/etc/passwd', 'nothing of its host'],
  ['~/.ssh:/keys', undefined, 'nothing of its host'],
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
  const synced = mount('./x:/a', 'x/file', 'x-fnd: {mounts: {./x: sync}}', historyOf(filled.fields))
  expect([synced.fields.named_volumes, synced.fields.files?.length]).toEqual(['folder.x:/a', 1])
  const uploads = new Set([String(mount('./x:/a', 'x/file').fields.annotations?.[uploadsKey])])
  expect(mount('./x:/a', undefined, '', { uploads }).refusals.join()).toContain('now missing')
})

test('a volume that nothing fills, and one within an upload, are pointed out', () => {
  expect(mount('./dist:/a:ro').notes).toContain('warning: ./dist has no files')
  const { notes } = mount('.:/code:ro, ./x:/a', 'x/file', '', { volumes: new Set(['folder.x']) })
  expect(notes).toContain('the data in ./x lies within the uploaded folder .;')
})

test('an upload that contains an env file is pointed out', () => {
  const { notes } = withWeb('env_file: conf/a.env, volumes: [./conf:/a]', { 'conf/a.env': 'A=b' })
  expect(notes).toContain('conf/a.env is in the uploaded folder')
})
