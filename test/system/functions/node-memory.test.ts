/** fnd and its apps inside a real memory limit, on the version of cgroups that the host has. */
import { expect, test } from 'bun:test'
import { sizedApp } from '../../deploy/sized-app.ts'
import { Workspace } from '../../deploy/workspace.ts'
import { binary, Fnd, processesOf } from '../../e2e/fnd.ts'
import { MemoryLimit } from '../../memory-limit.ts'
import { until } from '../../until.ts'

const apps = ['a', 'b', 'c', 'd', 'e', 'f']

test('fnd survives when all apps grow at once, and restarts them, also after a crash', async () => {
  await using limit = new MemoryLimit(1024)
  await using fnd = new Fnd()
  await fnd.start(limit.wrap(binary))
  using work = new Workspace(fnd, sizedApp('web', { web: 30 }))
  for (const app of apps) await work.ok(`deploy web --app ${app} --name web`)
  const visitAll = (query = '') => Promise.all(apps.map(app => work.get(`/t/${app}/web/${query}`)))
  const allUp = () =>
    until(async () => {
      const ids = await visitAll()
      return ids.every(id => id.startsWith('instance')) && ids
    }, 'all apps respond')
  const expectNamed = async (before: readonly string[]) => {
    await until(() => fnd.logText().includes('the node is out of memory'), 'an app is ended')
    const after = await allUp()
    const ended = apps.filter((_, at) => before[at] !== after[at])
    expect(ended.length).toBeWithin(1, apps.length)
    for (const app of ended) {
      expect(await work.ok(`logs ${app}/web`)).toContain('no memory left on the node')
    }
    expect((await work.run('status')).stdout).toContain('the node ran out of memory')
    expect(fnd.isRunning).toBe(true)
  }

  const first = await allUp()
  await visitAll('?grow=200&pause=100')
  await expectNamed(first)

  // As after a reboot, nothing has been measured, and all apps start at once without a visitor.
  await fnd.stop('SIGKILL')
  await until(() => processesOf(fnd.dataDir).length === 0)
  await fnd.start(limit.wrap(binary))
  await until(async () => (await fnd.api('GET', '/fnd/v1/usage')).count === apps.length)
  const second = await allUp()
  expect(fnd.logText()).not.toContain('out of memory')

  // While fnd is stopped, only the kernel can act.
  const growing = visitAll('?grow=200&pause=100')
  await until(
    async () => (await fnd.api('GET', '/fnd/v1/usage')).nodes[0].calls_running === apps.length,
  )
  fnd.process.kill('SIGSTOP')
  const count = processesOf(fnd.dataDir).length
  await until(() => processesOf(fnd.dataDir).length < count, 'the kernel kills an app')
  fnd.process.kill('SIGCONT')
  await growing
  await expectNamed(second)
  expect(fnd.logText()).toContain('the kernel killed it')
})

test('an app that exceeds its own limit is not blamed on the node', async () => {
  await using fnd = await Fnd.start()
  using work = new Workspace(fnd, sizedApp('web', { web: 0 }))
  await work.ok('deploy web --memory 128')
  expect(await work.get('/t/web/web/?grow=200')).toBe('502')
  await until(async () => (await work.ok('logs web/web')).includes('ended: out of memory'))
  expect(fnd.logText()).not.toContain('the node is out of memory')
})

test('eight apps of 35 MiB run in 512 MiB without flags', async () => {
  await using limit = new MemoryLimit(512)
  await using fnd = new Fnd()
  await fnd.start(limit.wrap(binary))
  using work = new Workspace(fnd, sizedApp('web', { web: 28 }))
  const ids = new Map<string, string>()
  for (const app of [...apps, 'g', 'h']) {
    await work.ok(`deploy web --app ${app} --name web`)
    ids.set(app, await work.get(`/t/${app}/web/`))
  }
  for (const [app, id] of ids) {
    expect([id, await work.get(`/t/${app}/web/`)]).toEqual([expect.stringMatching(/^inst/), id])
  }
})

test('another program that fills the host costs one app, and cached files cost none', async () => {
  await using limit = new MemoryLimit(1024)
  await using fnd = new Fnd()
  await fnd.start(limit.wrap(binary))
  using work = new Workspace(fnd, {
    ...sizedApp('db', { web: 300 }),
    ...sizedApp('web', { web: 150 }),
  })
  await work.ok('deploy db --volume data')
  await work.ok('deploy web')
  const visitBoth = () => Promise.all([work.get('/t/db/db/'), work.get('/t/web/web/')])
  const freeMb = async () => (await fnd.api('GET', '/fnd/v1/status')).memory_mb_available
  const [db, web] = await visitBoth()

  await Bun.$`${limit.wrap('dd')} if=/dev/zero of=${work.dir}/cached bs=1M count=1100`.quiet()
  expect(await visitBoth()).toEqual([db, web])
  await until(async () => (await freeMb()) > 200, 'the cache counts as available')
  // The next step needs the final figure, which a slow disk would reach only later.
  await Bun.$`sync ${work.dir}/cached`
  const isSteady = async () => {
    const beforeMb = await freeMb()
    await Bun.sleep(3000)
    return Math.abs((await freeMb()) - beforeMb) < 10
  }
  await until(isSteady, 'the available memory is steady')

  // What is free, the margins of the two apps, and two thirds of the reserve.
  const takenMb = (await freeMb()) + 45 + 95
  const source = `globalThis.held = Buffer.alloc(${takenMb} * 2 ** 20, 1); setInterval(() => {}, 1000)`
  {
    await using _other = Bun.spawn([limit.wrap(process.execPath), '-e', source])
    for (const text of ['which ended web/web', 'no node has memory'])
      await until(async () => (await work.run('status')).stdout.includes(text), text)
  }
  await until(async () => (await work.get('/t/web/web/')).startsWith('instance'))
  expect(await work.get('/t/db/db/')).toBe(db)
}, 300_000)
