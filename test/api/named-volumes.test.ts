/** Where the server puts named volumes, and which changes it refuses. */

import { expect, test } from 'bun:test'
import { dirsByNameOf } from '../../src/model/named-volumes/layout.ts'
import { openInvokeSince } from '../../src/model/routing/open-invoke.ts'
import { isStopped } from '../../src/model/services/stopped.ts'
import { volumeSettings } from '../../src/model/volumes/volume-settings.ts'
import { commandVersion } from '../../src/store/state/codec.ts'
import { openApi } from './harness.ts'

function service(name: string, mounts: string, more: Record<string, unknown> = {}) {
  const settings = { commands: { web: '' }, ...(mounts && { 'named-volumes': mounts }), ...more }
  const entries = Object.entries(settings).map(([key, value]) => [`fnd.io/${key}`, value])
  return { name, image: `${name}:1`, annotations: Object.fromEntries(entries) }
}

async function openShop() {
  const api = await openApi()
  await api.store.state.propose({ type: 'cluster.version', version: commandVersion })
  const fnOf = (name: string) => [...api.store.routes.all()].find(({ fn }) => fn.name === name)?.fn
  const send = (functions: object[], more: object = {}) =>
    api.call('POST', '/fnd/v1/projects', { name: 'shop', is_whole: true, functions, ...more })
  return Object.assign(api, {
    fnOf,
    async deploy(functions: object[], more?: object) {
      const { status, text, body } = await send(functions, more)
      expect(status, text).toBe(200)
      return body.changes
    },
    async refusalOf(functions: object[], more?: object): Promise<string> {
      const { status, body } = await send(functions, more)
      expect(status).toBe(409)
      return body.message
    },
    /** The row, and then the directories. */
    placeOf(name: string): string {
      const { layout, mounts } = volumeSettings(fnOf(name)?.annotations)
      return [layout?.volume, ...Object.values(dirsByNameOf(mounts))].join(' ')
    },
  })
}

test('connected services get one row, also if the one that connects them comes last', async () => {
  await using shop = await openShop()
  const all = [
    service('db', 'rows:/data'),
    service('worker', 'reports:/out'),
    service('web', 'media:/srv'),
    service('front', 'media:/www:ro,reports:/www/reports:ro'),
  ]
  for (const one of all)
    await shop.deploy([one], { is_whole: false, rest: { is_whole: true, functions: all } })
  expect(all.map(({ name }) => shop.placeOf(name))).toEqual([
    'db :rows',
    'web :reports',
    'web :media',
    'web :media :reports',
  ])
  expect(await shop.deploy(all)).toEqual([])
  expect(await shop.deploy(all, { prune: true })).toEqual([])
})

test('an update is placed as a deploy is, and cannot join two rows', async () => {
  await using shop = await openShop()
  await shop.deploy([service('db', 'rows:/data'), service('web', 'media:/srv'), service('job', '')])
  const update = (mounts: string, more = {}) =>
    shop.call('PUT', `/v2/fns/${shop.fnOf('job')?.id}`, service('job', mounts, more))
  const mounts = [{ name: 'media', dir: ':other', target: '/in', isReadOnly: false }]
  await update('media:/in', { 'volume-layout': { volume: 'other', mounts } })
  expect(shop.placeOf('job')).toBe('web :media')
  expect((await update('media:/in,rows:/db')).body.message).toContain('merge shop/db shop/web')
  expect((await update('media:/in,new:/in')).body.message).toContain('two mounts at /in')
  expect((await update('media:/in', { volumes: '/own' })).body.message).toContain(
    'named volume at /own',
  )
  await update('', { 'named-volumes': '' })
  expect(shop.placeOf('job')).toBe('')
})

test('a name stays in its row without any service, and no second row can take it', async () => {
  await using shop = await openShop()
  const { state } = shop.store
  const name = (id: string, replaces: boolean) =>
    state.propose({ type: 'volume.name', id, names: { rows: '/data' }, replaces })
  for (const [id, row] of Object.entries({ a: 'shop/old', b: 'shop/web', c: 'blog/db' }))
    await state.propose({ type: 'volume.create', id, name: row, home: 1 })
  expect(
    [await name('a', false), await name('b', false), await name('c', false)].map(one => one.ok),
  ).toEqual([true, false, true])
  await shop.deploy([service('new', 'rows:/elsewhere')])
  expect(shop.placeOf('new')).toBe('old /data')
  await name('b', true)
  expect(
    state
      .volumes()
      .filter(one => one.names?.rows)
      .map(one => one.name),
  ).toEqual(['blog/db', 'shop/web'])
})

test('a renamed service stops under its former name, and a reader goes on', async () => {
  await using shop = await openShop()
  await shop.deploy([service('db', 'rows:/data'), service('viewer', 'rows:/data:ro')])
  await shop.deploy([service('postgres', 'rows:/data')])
  expect(shop.placeOf('postgres')).toBe('db :rows')
  expect(['db', 'viewer'].map(name => isStopped(shop.fnOf(name)))).toEqual([true, false])
  expect(shop.placeOf('db')).toBe('')
  await shop.deploy([service('db', 'rows:/data')])
  expect(['db', 'postgres'].map(shop.placeOf)).toEqual(['db :rows', ''])
})

test('a rollback to a version that cannot mount the names is refused', async () => {
  await using shop = await openShop()
  await shop.deploy([{ name: 'web', image: 'function:1' }])
  await shop.deploy([service('web', 'media:/srv')])
  const path = `/fnd/v1/fns/${shop.fnOf('web')?.id}/traffic`
  const { body } = await shop.call('PUT', path, { shares: { 1: 100 } })
  expect(body.message).toContain('cannot mount the same named volumes')
})

test.each([
  ['/app/data', false],
  ['/app/data', true],
  ['data', true],
])('a name takes over the path %s, with prune %p', async (volumes, prune) => {
  await using shop = await openShop()
  await shop.deploy([service('web', '', { volumes })])
  const all = [service('front', 'media:/www'), service('web', 'media:/app/data')]
  await shop.deploy(all.slice(0, 1), { is_whole: false, prune, rest: { functions: all } })
  await shop.deploy(all, { prune })
  expect(['front', 'web'].map(shop.placeOf)).toEqual([`web ${volumes}`, `web ${volumes}`])
  expect(volumeSettings(shop.fnOf('web')?.annotations).paths).toEqual([])
})

test('a name that would hide the files of a path is refused', async () => {
  await using shop = await openShop()
  const volumes = '/app/media,data'
  await shop.deploy([service('web', '', { volumes }), service('front', '', { volumes })])
  const both = ['web', 'front'].map(name => service(name, 'media:/app/media'))
  expect(await shop.refusalOf(both)).toContain('shop/front keeps its own files in /app/media')
  expect(await shop.refusalOf([service('web', 'a:/app/data')])).toContain('which may be /app/data')
  for (const mount of ['a:/app/media/in', 'a:/app'])
    expect(await shop.refusalOf([service('web', mount)], { prune: true })).toContain('would lack')
})

test('a free VOLUME is kept, also without the image, and a name takes it over', async () => {
  await using shop = await openShop()
  const settings = { 'keep-image-volumes': true, tmpfs: '/run' }
  const declared = { '/srv': true, '/srv/data': true, '/run': true, '/conf': false }
  await shop.deploy([service('db', 'all:/srv', { ...settings, 'image-volumes': declared })])
  const place = shop.placeOf('db')
  expect(place).toMatch(/^db :all :db-srv-data-\w{6}$/)
  const diff = { dry_run: true, prune: true }
  expect(await shop.deploy([service('db', 'all:/srv', settings)], diff)).toEqual([])
  await shop.deploy([service('db', 'all:/srv,rows:/srv/data', settings)])
  expect(shop.placeOf('db')).toBe(place)
})

test('only a client that knows a setting removes it by leaving it out', async () => {
  await using shop = await openShop()
  const deployPlain = (fields: object) =>
    shop.deploy([service('db', 'all:/data')], { prune: true, ...fields })
  await shop.deploy([service('db', 'all:/data', { 'open-invoke': true })])
  await deployPlain({ settings_version: openInvokeSince - 1 })
  expect(shop.fnOf('db')?.annotations).toContainKey('fnd.io/open-invoke')
  await deployPlain({})
  expect(shop.fnOf('db')?.annotations).not.toContainKey('fnd.io/open-invoke')
})
