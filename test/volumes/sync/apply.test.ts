import { expect, test } from 'bun:test'
import { chmodSync, mkdirSync, readdirSync, rmSync, statSync, symlinkSync } from 'node:fs'
import { join } from 'node:path'
import { activeMountsOf } from '../../../src/model/named-volumes/active.ts'
import { VolumeGate } from '../../../src/volumes/gate.ts'
import { freezeWritersAbove, prepareSubpath } from '../../../src/volumes/sync/mounts.ts'
import { SyncState } from '../../../src/volumes/sync/state.ts'
import { writeFiles } from '../../files.ts'
import { SyncedVolume } from './synced-volume.ts'

test("a deploy and a rollback apply only the project's own changes", () => {
  using volume = new SyncedVolume()
  const first = { same: '1', 'café/changed': '1', 'old/gone': '1', edited: '1', deleted: '1' }
  volume.start(first)
  volume.write({ 'old/saved': 'app', edited: 'app' })
  rmSync(join(volume.source, 'deleted'))
  const own = { 'old/saved': 'app', edited: 'app', same: '1' }
  volume.start({ same: '1', 'café/changed': '2', 'new/added': '2', edited: '1', deleted: '1' })
  expect(volume.read()).toEqual({ ...own, 'café/changed': '2', 'new/added': '2' })
  expect(volume.events).toEqual(['removed old/gone'])
  volume.start(first)
  expect(volume.read()).toEqual({ ...own, 'café/changed': '1', 'old/gone': '1' })
  expect([volume.conflicts, volume.events]).toEqual([[], ['removed new/added']])
})

test("a service's version of a file stays, and is named until both sides agree", () => {
  using volume = new SyncedVolume()
  volume.start({ a: '1', b: '1', gone: '1', 'app.db': '1' })
  const written = { a: 'app', b: 'app', added: 'app', gone: 'app', 'app.db-wal': 'row' }
  volume.write(written)
  const second = { a: '2', b: '2', added: '2', 'app.db': '2' }
  volume.start(second)
  expect(volume.read()).toEqual({ ...written, 'app.db': '1' })
  expect([volume.conflicts, volume.events]).toEqual([['a', 'added', 'app.db', 'b'], ['kept gone']])
  volume.write({ a: '2' })
  volume.start(second)
  expect(volume.conflicts).toEqual(['added', 'app.db', 'b'])
  volume.start({ a: '3', b: 'app', 'app.db': '1' })
  expect([volume.read().a, volume.conflicts]).toEqual(['3', []])
})

test('a file and a folder replace each other, unless a service has written there', () => {
  using volume = new SyncedVolume()
  volume.start({ a: '1', 'b/x': '1', 'c/x': '1' })
  volume.write({ 'c/saved': 'app' })
  volume.start({ 'a/deep/x': '2', b: '2', c: '2' })
  expect(volume.read()).toEqual({ 'a/deep/x': '2', b: '2', 'c/saved': 'app' })
  expect(volume.conflicts).toEqual(['c'])
})

test('a start applies the wanted files, whichever service has brought them', () => {
  using volume = new SyncedVolume()
  volume.start({ a: '1' }, { key: 'worker' })
  volume.start({ a: '2' })
  expect(volume.overridden).toEqual(['worker'])
  volume.restart({ key: 'worker' })
  expect([volume.read(), volume.overridden]).toEqual([{ a: '2' }, []])
})

test('a job gets its files again after another mount has put the former ones back', () => {
  using volume = new SyncedVolume()
  const [first, second] = [{ '001': 'old' }, { '001': 'old', '002': 'new' }]
  volume.start(first)
  volume.start(second, { key: 'job' })
  volume.start(first)
  expect(volume.read()).toEqual(first)
  volume.start(second, { key: 'job' })
  expect(volume.read()).toEqual(second)
})

test('running services get the wanted files, and those whose files have changed are named', () => {
  using volume = new SyncedVolume()
  volume.start({ x: '1' }, { key: 'front', subpath: 'conf' })
  const first = { a: '1', gone: '1', 'conf/x': '1' }
  volume.start(first)
  volume.start({ a: '2', added: '2', 'conf/x': '1' }, { key: 'job' })
  volume.write({ upload: 'app' })
  volume.want(first)
  expect(volume.refresh('web', 'front', 'never-started')).toEqual([
    { key: 'web', differs: false },
    { key: 'job', differs: true },
  ])
  expect(volume.read()).toEqual({ ...first, upload: 'app' })
  volume.restart()
  expect(volume.refresh('web').map(({ key }) => key)).toEqual(['job'])
})

test('the adoption of a running container does not count as its start', () => {
  using volume = new SyncedVolume()
  volume.start({ a: '1' })
  volume.want({ a: '2' })
  volume.restart({}, { isRunning: true })
  expect([volume.read(), volume.overridden]).toEqual([{ a: '2' }, ['web']])
  volume.want({ a: '1' })
  volume.restart({}, { isRunning: true })
  expect(volume.refresh('web')).toEqual([{ key: 'web', differs: false }])
  volume.restart()
  expect(volume.refresh('web')).toEqual([])
})

test('a private file that comes back gets its mode at the next start of its service', () => {
  using volume = new SyncedVolume()
  const options = { permissions: [{ path: '/site/key', mode: 0o600 }] }
  volume.start({ key: '1' }, options)
  volume.start({ a: '2' }, { key: 'job' })
  volume.want({ key: '1' })
  volume.refresh('web')
  volume.restart(options)
  expect(statSync(join(volume.source, 'key')).mode & 0o777).toBe(0o600)
})

test.each([
  ['in the middle', 'NEW is a long text', 'NEW ONE'],
  ['before the truncation', 'NEW ONE long text!', 'NEW ONE'],
  ['and then written by a service', 'NEW by the service', 'NEW by the service'],
])('an overwrite that was interrupted %s', (_, left, result) => {
  using volume = new SyncedVolume()
  const options = { subpath: 'conf', mounted: ['conf'] }
  volume.start({ '': left.includes('!') ? 'old one long text!' : 'old is a long text' }, options)
  volume.want({ '': 'NEW ONE' }, options)
  const state = new SyncState(volume.source)
  state.unfinished = {
    subpath: 'conf',
    changes: new Map([['conf', Bun.SHA256.hash('NEW ONE', 'hex')]]),
  }
  state.save(volume.dir)
  volume.write({ conf: left })
  volume.restart(options)
  expect([volume.read().conf, volume.conflicts]).toEqual([result, left === result ? ['conf'] : []])
})

test("a service's file stays, although the project has had a copy of it for a while", () => {
  using volume = new SyncedVolume()
  volume.start({ a: '1' })
  volume.write({ 'up/photo': 'app' })
  volume.start({ a: '1', 'up/photo': 'app' })
  volume.start({ a: '2', 'up/photo': 'app' })
  volume.start({ a: '1' })
  expect(volume.read()).toEqual({ a: '1', 'up/photo': 'app' })
})

test('a file stays for as long as an inner mount brings it', () => {
  using volume = new SyncedVolume()
  volume.start({ a: '1', 'conf/x': '1', 'conf/y': '1' })
  volume.start({ x: '1', y: '1' }, { key: 'front', subpath: 'conf' })
  volume.start({ a: '1' })
  volume.start({ x: '1' }, { key: 'front', subpath: 'conf' })
  expect([volume.read(), volume.overridden]).toEqual([{ a: '1', 'conf/x': '1' }, []])
})

test('a key of two users stays private, or becomes so in the next deploy', () => {
  using volume = new SyncedVolume()
  const file = join(volume.source, 'key')
  const start = (key: string, uid: number, isReadOnly = false): void => {
    const permissions = [{ path: '/site/key', mode: 0o600, owner: { uid, gid: uid } }]
    volume.start({ key: '1' }, { key, permissions, isReadOnly, liveKeys: ['web', 'front', 'job'] })
  }
  const expectShared = (owner: number, group: number): void => {
    const { mode, uid, gid } = statSync(file)
    expect(mode & 0o777).toBe(0o660)
    // Only root can give files away.
    if (process.geteuid?.() === 0) expect([uid, gid]).toEqual([owner, group])
  }
  start('web', 999)
  start('front', 1000)
  expectShared(999, 1000)
  chmodSync(file, 0o644)
  start('web', 999, true)
  expectShared(1000, 999)
  start('job', 1001)
  expect(statSync(file).mode & 0o777).toBe(0o644)
})

test('after a rollback, files go only to the volume for which they were deployed', () => {
  const mount = { name: 'a', dir: ':a', target: '/new', isReadOnly: false, isSynced: true }
  const activeWith = (target: string, volume?: string) =>
    activeMountsOf([{ ...mount, needsFiles: true }], [{ target, volume, isReadOnly: false }])
  expect(activeWith('/new')).toMatchObject([{ target: '/new', syncedPath: '0/new' }])
  expect(activeWith('/old', 'a')).toMatchObject([{ target: '/old', syncedPath: '0/old' }])
  expect(activeWith('/new', 'b')).toEqual([])
  expect(activeMountsOf([mount], [])).toEqual([mount])
})

test('a mount leaves alone what it ignores, and what other mounts hide', () => {
  using volume = new SyncedVolume()
  volume.start({ css: '1' }, { key: 'front', subpath: 'static' })
  volume.start({ code: '1', conf: '1' }, { key: 'worker' })
  volume.start({ code: '2', conf: '' }, { covered: ['conf'] })
  expect(volume.read()).toEqual({ 'static/css': '1', code: '2', conf: '1' })
})

test('a single file keeps its inode while it is mounted, and comes back if it is deleted', () => {
  using volume = new SyncedVolume()
  const [options, file] = [{ subpath: 'conf', mounted: ['conf'] }, join(volume.source, 'conf')]
  volume.start({ '': 'the first' }, options)
  const { ino } = statSync(file)
  volume.start({ '': '2' }, options)
  expect([volume.read(), statSync(file).ino]).toEqual([{ conf: '2' }, ino])
  rmSync(file)
  volume.start({ '': '2' }, options)
  expect(volume.read()).toEqual({ conf: '2' })
})

test('modes follow the project, and those that an entry point has set stay', () => {
  using volume = new SyncedVolume()
  const modes = () =>
    ['key', 'run', 'own'].map(one => statSync(join(volume.source, one)).mode & 0o777)
  volume.start(
    { key: '1', run: '1', own: '1' },
    { permissions: [{ path: '/site/key', mode: 0o600 }] },
  )
  expect(modes()).toEqual([0o600, 0o644, 0o644])
  chmodSync(join(volume.source, 'own'), 0o770)
  volume.start({ key: '1', run: '#!2', own: '2' })
  expect([modes(), volume.read().own]).toEqual([[0o644, 0o755, 0o770], '2'])
})

test('the previous version gets its files back after a crash in the middle of a sync', () => {
  using volume = new SyncedVolume()
  volume.start({ a: '1', b: '1' })
  const state = new SyncState(volume.source)
  for (const path of ['a', 'b', 'c'])
    state.unfinished.changes.set(path, Bun.SHA256.hash('2', 'hex'))
  state.save(volume.dir)
  volume.write({ a: '2', c: '2' })
  volume.start({ a: '1', b: '1' })
  expect([volume.read(), volume.conflicts]).toEqual([{ a: '1', b: '1' }, []])
})

test('no link of an app is followed, neither by a sync nor by a mount', () => {
  using volume = new SyncedVolume()
  const outside = join(volume.dir, 'outside')
  writeFiles(outside, { a: '1', gone: '1' })
  volume.start({ 'dir/a': '1', 'dir/gone': '1' })
  rmSync(join(volume.source, 'dir'), { recursive: true })
  symlinkSync(outside, join(volume.source, 'dir'))
  volume.start({ 'dir/a': '2', 'dir/new/b': '2' })
  expect(volume.read(outside)).toEqual({ a: '1', gone: '1' })
  expect(volume.conflicts).toContain('dir/a')

  mkdirSync(join(volume.dir, 'files/site'), { recursive: true })
  symlinkSync(outside, join(volume.dir, 'files/site/dir'))
  for (const subpath of ['dir', 'dir/a', 'dir/new']) {
    const mount = { name: 'site', dir: 'site', target: '/a', isReadOnly: true, subpath }
    expect(() => prepareSubpath(volume.dir, mount)).toThrow('a link')
  }
  expect(readdirSync(outside).sort()).toEqual(['a', 'gone'])
})

test('only the writers above a subpath are frozen while it is mounted', async () => {
  const gate = new VolumeGate()
  const frozen = new Set<string>()
  const mount = { name: 'site', dir: 'site', target: '/a', isReadOnly: false }
  const others = {
    outer: {},
    reader: { isReadOnly: true },
    same: { subpath: 'a/b' },
    db: { dir: 'rows' },
  }
  for (const [user, own] of Object.entries(others)) {
    const freeze = async () => {
      frozen.add(user)
      return { [Symbol.asyncDispose]: async () => void frozen.delete(user) }
    }
    const writer = {
      released: Promise.withResolvers().promise,
      stop: () => Promise.resolve(),
      freeze,
    }
    gate.add(user, writer, 0, {
      name: 'shop/web',
      user,
      version: '',
      paths: [],
      mounts: [{ ...mount, ...own }],
    })
  }
  await gate.withoutStarts(async () => {
    await using _ = await freezeWritersAbove(gate, [{ ...mount, subpath: 'a/b' }])
    await (await gate.freezeWriters())[Symbol.asyncDispose]()
    expect([...frozen]).toEqual(['outer'])
  })
  expect(frozen.size).toBe(0)
})

test.each(['before', 'after'])("a container's writes are taken over %s a sibling's sync", order => {
  using volume = new SyncedVolume()
  const first = { same: '1', changed: '1', edited: '1', both: '1', deleted: '1' }
  const second = { ...first, changed: '2', both: '2' }
  const left = { same: '1', changed: '1', edited: 'app', both: 'app', 'new/saved': 'app' }
  if (order === 'after') volume.start(second, { key: 'job' })
  const merge = volume.copyOf(first, left)
  merge()
  merge()
  volume.start(second)
  expect(volume.read()).toEqual({ ...left, changed: '2' })
  expect([volume.conflicts, volume.events]).toEqual([['both'], []])
})

test("two containers' copies are joined, and no database gets the log of another", () => {
  using volume = new SyncedVolume()
  volume.copyOf({ a: '1' }, { a: '1', one: 'web', db: 'web' })()
  volume.copyOf({ a: '1' }, { a: '1', two: 'job', db: 'job', 'db-wal': 'job' })()
  expect(volume.read()).toEqual({ a: '1', one: 'web', two: 'job', db: 'web' })
  expect(volume.read(`${volume.source}.unmerged-1`)).toEqual({ db: 'job', 'db-wal': 'job' })
  expect(volume.events).toEqual(['set-aside db,db-wal'])
})
