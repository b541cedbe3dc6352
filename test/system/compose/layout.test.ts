/** The subfolders, links and stated modes of mounts, mostly with Laravel's layout. */

import { expect, setDefaultTimeout, test } from 'bun:test'
import { mkdirSync, readdirSync, readlinkSync, rmSync, statSync, symlinkSync } from 'node:fs'
import { join } from 'node:path'
import { Workspace } from '../../deploy/workspace.ts'
import { makeServiceImage } from '../docker/service-images.ts'
import { sharedDockerNode } from '../docker/shared.ts'
import { MountingStack, makeShellImage, shellScript, shellService } from './mounting-stack.ts'

setDefaultTimeout(400_000)

const { daemon, fnd } = await sharedDockerNode(makeShellImage)

const laravel = {
  'public/index.php': 'home',
  'storage/logs/.gitignore': '*',
  'storage/app/public/.gitignore': '*',
  'storage/framework/views/.gitignore': '*',
}
const folders = (path: string) => `cd ${path}; find . -mindepth 1 -type d | cut -c3- | sort | xargs`
const ofLaravel = 'app app/public framework framework/views logs'

function link(stack: Workspace, path: string, target: string): void {
  rmSync(join(stack.dir, path), { force: true })
  symlinkSync(target, join(stack.dir, path))
}

test('folders that are mounted side by side have their subfolders and links', async () => {
  using stack = new MountingStack(fnd, 'sides', laravel)
  const services = {
    nginx: shellService(['./public:/app/public:ro', './storage:/app/storage:ro']),
    cdn: shellService(['./public:/srv/html:ro']),
    inner: shellService(['./public:/app/public:ro', './storage/app/public:/app/public/storage:ro']),
    php: shellService(['./public:/app/public:ro', './storage:/app/storage'], {
      user: 'node',
      depends_on: ['nginx', 'inner'],
    }),
    queue: shellService(['./storage:/storage'], { user: 'postgres', depends_on: ['php'] }),
  }
  link(stack, 'public/storage', join(stack.dir, 'storage/app/public'))
  const refusal = await stack.deploy(services, { code: 2 })
  await Bun.$`sh -c ${/ln -sfn [^;]*/.exec(refusal)?.[0] ?? 'false'}`
  await stack.deploy(services)
  expect(await stack.sh('nginx', folders('/app/storage'))).toBe(ofLaravel)
  const write = 'cd /app; touch /tmp/run storage/framework/views/a; echo A > public/storage/a'
  expect(await stack.sh('php', write)).toBe('')
  expect(await stack.sh('queue', 'touch /storage/logs/a')).toBe('')
  for (const reader of ['nginx', 'inner'])
    expect(await stack.sh(reader, 'cat /app/public/storage/a')).toBe('A')
  expect(await stack.sh('cdn', 'readlink /srv/html/storage')).toBe('../storage/app/public')

  mkdirSync(join(stack.dir, 'storage/framework/cache/data'), { recursive: true })
  await stack.deploy(services)
  expect(await stack.sh('php', 'touch /app/storage/framework/cache/data/a; ls /tmp')).toBe('run')
  await stack.ok('stop sides')
})

test('a mounted project has them too, as has a folder in which the image has files', async () => {
  const command = 'CMD ["httpd", "-f", "-p", "8080", "-h", "/www"]'
  await makeServiceImage(daemon.docker, 'httpd', 'filled:1', [command], {
    '/www/cgi-bin/sh': shellScript,
    '/cache/views/old': 'image',
  })
  const files = Object.entries(laravel).map(([path, text]) => [`src/${path}`, text])
  using stack = new MountingStack(fnd, 'whole', {
    ...Object.fromEntries(files),
    'cache/views/.gitkeep': '',
    'cache/routes/.gitkeep': '',
  })
  link(stack, 'src/public/storage', '/app/storage/app/public')
  const services = {
    php: shellService(['./src:/app', './cache:/cache'], { user: 'node', image: 'filled:1' }),
    logs: shellService(['./src/storage:/storage:ro'], { depends_on: ['php'] }),
  }
  const top = { 'x-fnd': { mounts: { './cache': 'sync' } } }
  await stack.deploy(services, { top })
  const write = 'cd /cache; touch a views/a routes/a; echo A > /app/public/storage/a; cat views/old'
  expect(await stack.sh('php', write)).toBe('image')
  expect(await stack.sh('logs', 'cat /storage/app/public/a')).toBe('A')
  mkdirSync(join(stack.dir, 'src/bootstrap/cache'), { recursive: true })
  await stack.deploy(services, { top })
  expect(await stack.sh('php', 'touch /app/bootstrap/cache/a /app/storage/logs/a')).toBe('')
  await stack.ok('stop whole')
})

test('a job and a stopped service get the subfolders that a later deploy adds', async () => {
  using stack = new MountingStack(fnd, 'later', { 'out/.gitkeep': '', 'own/.gitkeep': '' })
  const jobWith = (command: string) =>
    shellService(['./out:/out'], { command, user: 'node', 'x-fnd': { run_once: true } })
  const web = shellService(['./own:/own'])
  await stack.deploy({ job: jobWith('true'), web })
  await stack.ok('stop later/web')
  stack.write({ 'out/assets/.gitkeep': '', 'own/new/.gitkeep': '' })
  await stack.deploy({ job: jobWith('touch /out/assets/a'), web })
  await stack.ok('start later/web')
  expect(await stack.sh('web', 'ls /own')).toBe('new')
  await stack.ok('stop later')
})

test('a running service has its new subfolders before a job that depends on it', async () => {
  using stack = new MountingStack(fnd, 'before', { 'dumps/.gitkeep': '' })
  const db = shellService(['./dumps:/dumps'])
  await stack.deploy({ db })
  await stack.sh('db', 'touch /tmp/run')
  stack.write({ 'dumps/daily/.gitkeep': '' })
  const job = shellService([], {
    command: 'false',
    depends_on: ['db'],
    'x-fnd': { run_once: true },
  })
  await stack.deploy({ db, job }, { code: 1 })
  expect(await stack.sh('db', 'echo $(ls /tmp) $(ls /dumps)')).toBe('run daily')
  await stack.ok('stop before')
})

test('a bundle of mounted files runs no command', async () => {
  using stack = new MountingStack(fnd, 'misnamed', { 'conf/a': '' })
  await stack.deploy({ web: shellService(['./conf:/conf:ro']) })
  const stored = JSON.stringify(
    await fnd.api('GET', `/v2/fns?app_id=${await fnd.appId('misnamed')}`),
  )
  const [, hash] = /"fnd.io\/files":"([^"]+)"/.exec(stored) ?? []
  await fnd.create('code', `bundle:${hash}`, { app: 'plain' })
  expect(await stack.fails('exec plain/code -- true')).toContain('the bundle is for a container')
  await stack.ok('stop misnamed')
})

test('a fresh clone deletes no upload, and a local database brings no folder', async () => {
  using stack = new MountingStack(fnd, 'clone', { 'uploads/avatars/a': 'A', 'db/.gitkeep': '' })
  const services = { web: shellService(['./uploads:/uploads', './db:/db']) }
  await stack.deploy(services)
  rmSync(join(stack.dir, 'uploads/avatars/a'))
  stack.write({
    'uploads/avatars/.gitkeep': '',
    'uploads/covers/.gitkeep': '',
    'db/PG_VERSION': '17',
    'db/pg_wal/.gitkeep': '',
  })
  mkdirSync(join(stack.dir, 'db/pg_tblspc'))
  await stack.deploy(services)
  const read = 'cat /uploads/avatars/a; find /db /uploads/covers | xargs'
  expect(await stack.sh('web', read)).toBe('A/db /uploads/covers')
  await stack.ok('stop clone')
})

test("no link leads to the host's files", async () => {
  using host = new Workspace(fnd, { 'private/word': 'sesame' })
  const outside = join(host.dir, 'private')
  const stateOf = () => [outside, join(outside, 'word')].map(path => statSync(path).ctimeMs)
  const before = stateOf()
  using stack = new MountingStack(fnd, 'links', { ...laravel, 'conf/a': '' })
  // The container has a mount at the same path, so the deploy accepts these links.
  link(stack, 'public/storage', outside)
  link(stack, 'conf/word', join(outside, 'word'))
  const web = shellService(['./public:/public', './storage:/storage', './conf:/conf:ro'], {
    user: 'node',
    tmpfs: [outside],
    'x-fnd': { file_modes: { '/conf/word': { mode: '777' }, '/public/storage': { mode: '777' } } },
  })
  await stack.deploy({ web })
  const line = `rmdir /storage/logs; ln -s ${outside} /storage/logs; ls /public/storage/`
  expect(await stack.sh('web', line)).toBe('')
  stack.write({ 'storage/logs/daily/.gitkeep': '' })
  await stack.deploy({ web })

  await stack.ok('volumes cp links/web:/public copied')
  expect(readlinkSync(join(stack.dir, 'copied/storage'))).toBe(outside)
  expect((await stack.run('volumes cp links/web:/public/storage/word word')).code).toBe(5)
  await stack.run('volumes cp conf/a links/web:/public/storage/a --yes')
  await stack.run('volumes rm links/web:/public/storage/word --yes')
  await stack.ok('export exported --app links')
  await stack.ok('backup saved')
  await stack.ok('stop links')
  await stack.ok('restore saved --app links --as restored')
  await stack.ok('start restored')
  const restored = await stack.ok('exec restored/web -- readlink /conf/word')
  expect(restored).toContain(join(outside, 'word'))
  await stack.ok('stop restored')
  const found = await Bun.$`grep -rl sesame ${stack.dir}`.nothrow().text()
  expect(found).toBe('')

  const sub = shellService(['./storage/logs/daily:/daily'])
  expect(await stack.deploy({ web, sub }, { code: 1 })).toContain('a link or a special file')
  expect([readdirSync(outside), stateOf()]).toEqual([['word'], before])
  await stack.ok('stop links')
})

test('secrets and configs get the modes and owners that they state', async () => {
  using stack = new MountingStack(fnd, 'modes', { word: 'a', '.env': 'WORD=b' })
  const sources = { file: { file: 'word' }, variable: { environment: 'WORD' } }
  const top = { secrets: sources, configs: { ...sources, text: { content: 'c' } } }
  const deploy = (mode: string) => {
    const web = shellService(['/data'], {
      user: 'node',
      secrets: [
        { source: 'file', target: '/s/1', mode },
        { source: 'variable', target: '/s/2', mode: 0o440, gid: '1001' },
      ],
      configs: [
        { source: 'file', target: '/s/3', mode: '0550' },
        { source: 'text', target: '/s/4', mode, uid: '1001', gid: '5' },
        { source: 'variable', target: '/s/5', mode: '604', uid: '7' },
      ],
    })
    return stack.deploy({ web }, { top })
  }
  const read = 'cat /s/*; stat -c " %u:%g:%a" /s/* | xargs'
  await deploy('0440')
  expect(await stack.sh('web', read)).toBe(
    'abacb1001:1001:440 0:1001:440 1001:1001:550 1001:5:440 7:0:604',
  )
  await deploy('0400')
  expect(await stack.sh('web', read)).toBe(
    'abacb1001:1001:400 0:1001:440 1001:1001:550 1001:5:400 7:0:604',
  )
  await stack.ok('stop modes')
})
