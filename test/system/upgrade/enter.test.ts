/** A node of 0.7.0 knows only `fnd exec`, and must never run an entering command in that way. */
import { expect, test } from 'bun:test'
import { LocalCluster } from '../../cluster-e2e/local-cluster.ts'
import { Workspace } from '../../deploy/workspace.ts'
import { Daemon } from '../docker/daemon.ts'
import { makeServiceImages } from '../docker/service-images.ts'
import { binaryOf, releaseOf } from './releases.ts'

test('entering is refused until the node with the container is upgraded', async () => {
  await using resources = new AsyncDisposableStack()
  const daemon = resources.use(await Daemon.start({ bridge: true }))
  await makeServiceImages(daemon.docker, ['httpd'])
  const cluster = resources.use(
    await LocalCluster.prepare(2, at => ({ DOCKER_HOST: at === 0 ? daemon.host : 'none' })),
  )
  const [old, current] = [cluster.node(0), cluster.node(1)]
  await old.start(await binaryOf(releaseOf('a25ffae')))
  resources.defer(async () => void (await old.stop()))
  await current.start()
  using work = new Workspace(old)
  const flags = '--pull never --mode service --port 80 --volume /data'
  await work.ok(`deploy --image like-httpd:1 --app shop --name db ${flags}`)

  const touch = 'enter shop/db -- touch /data/entered'
  expect(await work.fails(touch)).toContain('too old for fnd enter')
  expect(await work.fails(touch, { server: current })).toMatch(/node 1, which .* older fnd/)
  const { id } = await work.json('fns show shop/db')
  const annotations = { 'fnd.io/schedule.a': { cron: '@daily', command: 'true', enter: true } }
  expect((await old.request('PUT', `/v2/fns/${id}`, { annotations })).ok).toBe(false)
  const refused = await current.request('PUT', `/v2/fns/${id}`, { annotations })
  expect(await refused.text()).toContain('schedules with enter')
  expect(await work.ok('exec shop/db -- ls /data', { server: current })).toBe('')

  await old.stop()
  await old.start()
  await work.ok(touch, { server: current })
}, 600_000)

test('a folder is refused while a node of 0.8.0 would ignore it', async () => {
  await using resources = new AsyncDisposableStack()
  const daemon = resources.use(await Daemon.start({ bridge: true }))
  await makeServiceImages(daemon.docker, ['httpd'])
  const cluster = resources.use(
    await LocalCluster.prepare(2, at => ({ DOCKER_HOST: at === 0 ? daemon.host : 'none' })),
  )
  const [old, current] = [cluster.node(0), cluster.node(1)]
  await old.start(await binaryOf(releaseOf('d661c39')))
  resources.defer(async () => void (await old.stop()))
  await current.start()
  using work = new Workspace(old)
  await work.ok(
    'deploy --image like-httpd:1 --app shop --name db --pull never --mode service --port 80',
  )

  const pwd = 'enter shop/db -w /etc -- pwd'
  for (const server of [old, current])
    expect(await work.fails(pwd, { server })).toContain('too old for --workdir')
  const { id } = await work.json('fns show shop/db')
  const body = { command: ['pwd'], workdir: '/etc' }
  const refused = await current.request('POST', `/fnd/v1/fns/${id}/enter`, body)
  expect(await refused.json()).toMatchObject({ code: 'upgrade-pending' })
  await work.ok('enter shop/db -- pwd', { server: current })
}, 600_000)
