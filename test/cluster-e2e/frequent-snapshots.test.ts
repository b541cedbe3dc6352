import { expect, test } from 'bun:test'
import type { WireVolume } from '../../src/wire/volumes.ts'
import { Workspace } from '../deploy/workspace.ts'
import { until } from '../until.ts'
import { LocalCluster } from './local-cluster.ts'

/** `/file/N` writes a file, `/map/N` only stores a byte in a mapped one, and all return both. */
const server = `
  const fs = require('fs')
  if (!fs.existsSync('data/map')) fs.writeFileSync('data/map', Buffer.alloc(4096))
  if (!fs.existsSync('data/file')) fs.writeFileSync('data/file', '0')
  const map = Bun.mmap('data/map')
  require('http').createServer((request, response) => {
    const [, kind, value] = request.url.split('/')
    if (kind === 'file') fs.writeFileSync('data/file', value)
    if (kind === 'map') map[0] = Number(value)
    response.end(fs.readFileSync('data/file') + ' ' + map[0])
  }).listen(process.env.PORT)`

test('snapshots follow the writes, can be restored by time, and outlive the home', async () => {
  await using cluster = await LocalCluster.start(3, { FND_ELECTION_TIMEOUT: '5s' })
  const [first, home] = [cluster.node(0), cluster.node(2)]
  using user = new Workspace(first, { 'server.js': server, Procfile: 'web: bun server.js' })
  await user.ok('deploy . --app shop --name web --volume data --min-instances 1')
  await user.ok('volumes move shop/web 3')
  const get = async (path = '') => (await fetch(`${first.url}/t/shop/web/${path}`)).text()
  const volume = async (): Promise<WireVolume> =>
    (await first.api('GET', '/fnd/v1/volumes')).items[0]
  const untilSaved = () => until(async () => (await volume()).seconds_at_risk === 0, 'all is saved')
  /** Returns a time at which a snapshot had the write. */
  async function write(path: string): Promise<string> {
    await untilSaved()
    const before = (await volume()).last_snapshot?.number
    await get(path)
    // The interval of a minute would come too late for this wait.
    await until(async () => (await volume()).last_snapshot?.number !== before, path, 30_000)
    expect((await volume()).last_snapshot).toMatchObject({ is_frequent: true })
    await untilSaved()
    return new Date().toISOString()
  }
  await get()
  await write('file/1')
  const time = await write('map/2')
  const { number, created_at } = (await volume()).last_snapshot ?? {}
  await write('file/3')
  expect(await user.ok('volumes')).toMatch(/AT RISK +STATE\n.* 0 s +ready/)
  expect(await home.metric('fnd_volume_at_risk_seconds{volume="shop/web"}')).toBe(0)

  expect(await user.fails('volumes restore shop/web --at 1d --yes')).toContain('its oldest is from')
  expect(await user.fails(`volumes restore shop/web 1 --at ${time}`)).toContain(
    'a snapshot or --at',
  )
  expect(await user.fails(`volumes restore shop/web --at ${time}`)).toContain(`at ${created_at}`)
  expect(await get()).toBe('3 2')
  expect(await user.ok(`volumes restore shop/web --at ${time.slice(11)} --yes`)).toContain(
    `restored snapshot ${number} of shop/web, which shows ${created_at}`,
  )
  expect(await get()).toBe('1 2')

  await write('file/4')
  await home.stop('SIGKILL')
  await until(async () => (await volume()).state === 'unavailable', 'the home is missed')
  expect((await volume()).seconds_at_risk).toBeNull()
  await user.ok('volumes move shop/web 2 --force --yes')
  expect(await get()).toBe('4 2')
}, 240_000)
