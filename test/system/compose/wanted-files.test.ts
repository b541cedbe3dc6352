/** A folder that a job and several services mount has one version, whatever fails in between. */

import { expect, setDefaultTimeout, test } from 'bun:test'
import { rmSync } from 'node:fs'
import { join } from 'node:path'
import { until } from '../../until.ts'
import { sharedDockerNode } from '../docker/shared.ts'
import { MountingStack, makeShellImage, shellService } from './mounting-stack.ts'
import { loadingService, SharedFolderStack, sharingServices } from './shared-folder.ts'

setDefaultTimeout(400_000)

const { fnd } = await sharedDockerNode(makeShellImage)

test('a failed job puts the files back, and its repeat and a rollback get their own', async () => {
  using stack = new SharedFolderStack(fnd, 'shop', { 'site/old': 'old' })
  await stack.release('one')
  await stack.sh('web', 'touch /data/busy; printf photo > /site/upload')
  const started = await stack.startOf('web')
  rmSync(join(stack.dir, 'site/old'))
  stack.write({ 'site/new': 'new' })
  const failed = await stack.release('two', { code: 1 })
  expect(failed).toContain('the mounted folders have their former files again')
  expect(failed).not.toMatch(/warning|removed old/)
  const list = () => stack.sh('web', 'ls /site | xargs; cat /data/seen')
  expect([await stack.pages(), await list()]).toEqual(['one one one', 'old page upload\ntwo'])
  expect(await stack.startOf('web')).toBe(started)

  await stack.ok('restart shop/web --yes')
  await stack.sh('web', 'rm /data/busy /data/seen')
  expect(await stack.pages()).toBe('one one one')
  await stack.release('two')
  expect([await stack.pages(), await list()]).toEqual(['two two two', 'new page upload\ntwo'])

  await stack.ok('rollback shop --yes')
  await stack.sh('web', 'rm /data/seen')
  expect(await stack.pages()).toBe('one one one')
  await stack.release('two')
  expect([await stack.pages(), await list()]).toEqual(['two two two', 'new page upload\ntwo'])
  const unchanged = await stack.startOf('web')
  await stack.release('two')
  expect(await stack.startOf('web')).toBe(unchanged)
  await stack.ok('stop shop')
})

test("one service's rollback and failed rollout reach all that share the folder", async () => {
  using stack = new SharedFolderStack(fnd, 'blog')
  await stack.release('one')
  await stack.release('two')
  expect((await stack.run('rollback blog/web --yes')).stderr).toContain('blog/worker restarts')
  expect(await stack.pages()).toBe('one one one')
  await stack.ok('backup saved')
  await stack.release('three')
  await stack.ok('restore saved --app blog --yes')
  expect(await stack.pages()).toBe('one one one')
  await stack.ok('restart blog/worker --yes')
  expect(await stack.pages()).toBe('one one one')
  await stack.release('two')
  expect(await stack.pages()).toBe('two two two')

  expect(await stack.release('broken', { code: 1 })).not.toContain('have changed since')
  expect(await stack.pages()).toBe('two two two')
  const apart = { ...sharingServices.job, volumes: ['data:/data'], command: 'false' }
  await stack.release('three', { code: 1 }, { job: apart })
  expect(await stack.pages()).toBe('two two two')
  await stack.sh('web', 'rm /data/seen')
  await stack.release('broken', { code: 1 })
  expect([await stack.pages(), await stack.sh('web', 'cat /data/seen')]).toEqual([
    'two two two',
    'broken',
  ])
  await stack.ok('rollback blog --yes')
  expect(await stack.pages()).toBe('two two two')
  await stack.ok('stop blog')
})

test('a rollback between a failed deploy and its repeat keeps its files', async () => {
  using stack = new SharedFolderStack(fnd, 'news')
  await stack.release('one')
  await stack.release('two')
  await stack.sh('web', 'touch /data/busy')
  await stack.release('three', { code: 1 })
  await stack.ok('rollback news/web v1 --yes')
  await stack.sh('web', 'rm /data/busy')
  await stack.release('three')
  await stack.ok('rollback news --yes')
  expect(await stack.pages()).toBe('one one one')
  await stack.ok('stop news')
})

test("an app's rollback has the same files with or without that of a stopped service", async () => {
  using stack = new SharedFolderStack(fnd, 'paused')
  await stack.release('one')
  await stack.ok('stop paused/worker')
  for (const page of ['two', 'three']) await stack.release(page)
  await stack.ok('rollback paused/worker --yes')
  await stack.ok('rollback paused --to 2 --yes')
  expect(await stack.sh('web', 'cat /site/page /tmp/loaded')).toBe('twotwo')
  await stack.ok('stop paused')
})

test('a stopped service does not take the files further back after a failed deploy', async () => {
  using stack = new SharedFolderStack(fnd, 'idle')
  await stack.release('one')
  await stack.ok('stop idle/worker')
  await stack.release('two')
  await stack.sh('web', 'touch /data/busy')
  await stack.release('three', { code: 1 })
  await stack.sh('web', 'rm /data/busy')
  await stack.release('three')
  await stack.ok('rollback idle --yes')
  expect(await stack.sh('web', 'cat /site/page /tmp/loaded')).toBe('twotwo')
  await stack.ok('stop idle')
})

test('the files follow a rollback between two deploys, and not a stopped service', async () => {
  using stack = new SharedFolderStack(fnd, 'manual')
  await stack.release('one')
  await stack.ok('stop manual/worker')
  for (const page of ['two', 'three']) await stack.release(page)
  await stack.sh('web', 'touch /data/busy')
  await stack.release('four', { code: 1 })
  await stack.ok('rollback manual/web v2 --yes')
  await stack.sh('web', 'rm /data/busy')
  await stack.release('four')
  await stack.ok('rollback manual --yes')
  expect(await stack.sh('web', 'cat /site/page /tmp/loaded')).toBe('twotwo')
  await stack.ok('stop manual')
})

/** It reads the page at once, waits while `/data/slow` exists, and fails if `/data/broken` does. */
const slowWorker = {
  ...sharingServices.worker,
  command: [
    'sh',
    '-c',
    'cat /site/page > /tmp/loaded; cp /tmp/loaded /data/loaded; ' +
      'while [ -e /data/slow ]; do sleep 0.1; done; [ ! -e /data/broken ] && ' +
      'exec httpd -f -p 8080 -h /www',
  ],
}

test.each(['single/web', 'whole'])('rollback %s includes a restarting service', async path => {
  const [app = ''] = path.split('/')
  using stack = new SharedFolderStack(fnd, app)
  for (const page of ['one', 'two']) await stack.release(page, {}, { worker: slowWorker })
  await stack.sh('web', 'touch /data/slow; rm /data/loaded')
  await stack.ok(`restart ${app}/worker --yes --no-wait`)
  const hasLoaded = (page: string) => async () =>
    (await stack.sh('web', 'cat /data/loaded').catch(String)) === page
  await until(hasLoaded('two'), 'the worker restarts', 120_000)
  const rollback = stack.ok(`rollback ${path} --yes`)
  await until(hasLoaded('one'), 'the worker restarts with the former files', 120_000)
  await stack.sh('web', 'rm /data/slow')
  await rollback
  expect(await stack.pages()).toBe('one one one')
  await stack.ok(`stop ${app}`)
})

test.each([
  ['patient', 'rm /data/slow', /^0 /],
  ['failing', 'mv /data/slow /data/broken', /^1 .*failing\/worker does not start/s],
])('rollback %s/web waits for a restart with the same files', async (app, line, result) => {
  using stack = new SharedFolderStack(fnd, app)
  const services = { worker: slowWorker }
  await stack.release('one', {}, services)
  const web = { ...sharingServices.web, environment: { COLOR: 'red' } }
  await stack.release('one', {}, { ...services, web })
  await stack.sh('web', 'touch /data/slow')
  await stack.ok(`restart ${app}/worker --yes --no-wait`)
  const rollback = stack.start(`rollback ${app}/web --yes`)
  await rollback.prints(`${app}/worker: `)
  await stack.sh('web', line)
  expect(await rollback.ended).toMatch(result)
  expect(await rollback.ended).not.toContain('worker restarts')
  await stack.ok(`stop ${app}`)
})

test('a rollback fails with an earlier restart, even before its first poll', async () => {
  using stack = new SharedFolderStack(fnd, 'quick')
  const services = { worker: slowWorker }
  await stack.release('one', {}, services)
  const web = { ...sharingServices.web, environment: { COLOR: 'red' } }
  await stack.release('one', {}, { ...services, web })
  await stack.sh('web', 'touch /data/slow')
  await stack.ok('restart quick/worker --yes --no-wait')
  await using proxy = Bun.serve({
    hostname: '127.0.0.1',
    port: 0,
    idleTimeout: 0,
    async fetch(request) {
      const { pathname, search } = new URL(request.url)
      const forward = () => fetch(new Request(fnd.url + pathname + search, request.clone()))
      if (/apps.*rollouts$/.test(pathname)) {
        const hasFailed = async () => {
          await stack.sh('web', 'mv /data/slow /data/broken')
          return (await (await forward()).text()).includes('"state":"failed"')
        }
        await until(hasFailed, 'the restart of the worker fails', 60_000)
      }
      return forward()
    },
  })
  const server = { url: proxy.url.origin, token: fnd.token }
  const { code, stderr } = await stack.run('rollback quick/web --yes', { server })
  expect(`${code} ${stderr}`).toMatch(/^1 .*quick\/worker does not start/s)
  await stack.ok('stop quick')
})

test("one service's rollback does not fail for the earlier failure of another", async () => {
  using stack = new SharedFolderStack(fnd, 'forum')
  const start = '[ -z "$$BROKEN" ] && exec httpd -f -p 8080 -h /www'
  const mail = shellService([], { command: ['sh', '-c', start] })
  for (const page of ['one', 'two']) await stack.release(page, {}, { mail })
  await stack.fails('config set forum/mail BROKEN=1')
  const { code, stderr } = await stack.run('rollback forum/web --yes')
  expect(code, stderr).toBe(0)
  expect(stderr).toContain('forum/worker restarts')
  expect(await stack.pages()).toBe('one one one')
  await stack.ok('stop forum')
})

/** Deploys the page `one`, and returns while the job of the deploy of `two` runs. */
async function startSlowJob(stack: SharedFolderStack) {
  await stack.release('one')
  await stack.sh('web', 'touch /data/slow')
  stack.write({ 'site/page': 'two' })
  const deploy = stack.start('deploy compose.yaml', { env: { DOCKER_HOST: 'none' } })
  const hasBegun = async () => (await stack.sh('web', 'cat /data/seen')) === 'two'
  await until(hasBegun, 'the job runs', 120_000)
  return deploy
}

test('a job keeps its files during a restart, and an interruption takes them back', async () => {
  using stack = new SharedFolderStack(fnd, 'wiki')
  const deploy = await startSlowJob(stack)
  await stack.ok('restart wiki/worker --yes')
  expect(await stack.pages()).toBe('two one two')
  await deploy.interrupt('SIGKILL')
  await stack.sh('web', 'rm /data/slow')
  const isBack = async () => (await stack.pages().catch(String)) === 'one one one'
  await until(isBack, 'the former files serve', 120_000)
  await stack.ok('stop wiki')
})

test('the former files come back after fnd has crashed during a job', async () => {
  using stack = new SharedFolderStack(fnd, 'crash')
  const deploy = await startSlowJob(stack)
  await fnd.stop('SIGKILL')
  await deploy.ended
  await fnd.start()
  const isBack = async () => (await stack.pages().catch(String)) === 'one one one'
  await until(isBack, 'the former files serve', 120_000)
  await stack.ok('stop crash')
})

test('a deploy that fails before it reaches a folder leaves that folder alone', async () => {
  using stack = new SharedFolderStack(fnd, 'early')
  const servicesWith = (command?: string) => ({
    db: shellService(['rows:/rows'], { command }),
    job: { ...sharingServices.job, depends_on: ['db'] },
  })
  const top = { volumes: { data: null, rows: null } }
  await stack.release('one', { top }, servicesWith())
  await stack.release('two', { top, code: 1 }, servicesWith('false'))
  await stack.ok('restart early/web --yes')
  expect(await stack.pages()).toBe('one one one')
  await stack.ok('stop early')
})

test('a deploy warns if a failed start takes back some files of another service', async () => {
  using stack = new MountingStack(fnd, 'mixed')
  const app = shellService(['./code:/code'])
  const web = loadingService({ volumes: ['./code/site:/site:ro'], depends_on: ['app'] })
  const deploy = (page: string, code = 0) => {
    stack.write({ 'code/site/page': page, 'code/main': page })
    return stack.deploy({ app, web }, { code })
  }
  await deploy('one')
  const hint = /of mixed\/app have changed .* instead: fnd (.*)/.exec(
    await deploy('broken', 1),
  )?.[1]
  await stack.ok(`${hint} --yes`)
  expect(await stack.sh('app', 'cat /code/main /code/site/page')).toBe('oneone')
  await stack.ok('stop mixed')
})

test('a release command gets the new files, and the old version then its own', async () => {
  using stack = new MountingStack(fnd, 'notes')
  const release = 'cp /site/page /data/seen; ! grep -q bad /site/page'
  const web = loadingService({ 'x-fnd': { commands: { release } } })
  const deploy = (page: string, code = 0) => {
    stack.write({ 'site/page': page })
    return stack.deploy({ web }, { code, top: { volumes: { data: null } } })
  }
  const read = () => stack.sh('web', 'echo $(cat /site/page) $(cat /tmp/loaded) $(cat /data/seen)')
  await deploy('one')
  await deploy('bad', 1)
  expect(await read()).toBe('one one bad')
  await deploy('broken', 1)
  expect(await read()).toBe('one one broken')
  await deploy('two')
  expect(await read()).toBe('two two two')
  await stack.ok('stop notes')
})

test('deleted files come back, also if the deploy before had none of the folder', async () => {
  using stack = new MountingStack(fnd, 'media', { 'uploads/.keep': '', 'uploads/photo': '1' })
  const services = { web: shellService(['./uploads:/uploads']) }
  await stack.deploy(services)
  await stack.sh('web', 'touch /uploads/written')
  rmSync(join(stack.dir, 'uploads/photo'))
  await stack.deploy(services)
  stack.write({ 'uploads/avatar': '2' })
  expect(await stack.deploy(services)).toContain('removed photo')
  await stack.ok('rollback media --yes')
  expect(await stack.sh('web', 'ls /uploads | xargs')).toBe('photo written')
})
