/** Services that share named volumes, on one node. scripts/shared-volume-drill.ts uses three. */
import { expect, test } from 'bun:test'
import { chmodSync, chownSync, cpSync, readFileSync, renameSync } from 'node:fs'
import { join } from 'node:path'
import { beginFill } from '../../../src/volumes/mounting/filling.ts'
import { Workspace } from '../../deploy/workspace.ts'
import {
  db,
  makeStackImages,
  front as plainFront,
  SharedStack,
  stackFiles,
  web,
} from '../../volumes/shared-stack.ts'
import { sharedDockerNode } from './shared.ts'

const { daemon, fnd } = await sharedDockerNode(makeStackImages)

test('two services share files through a deploy, a crash, a restore and a copy', async () => {
  using work = new Workspace(fnd, { ...stackFiles, robots: 'none', 'old/photo': 'old' })
  const stack = new SharedStack(work, 'shop', daemon.host)
  const front = { ...plainFront, files: ['./robots:/site/robots.txt:ro'], tmpfs: ['/site/cache'] }
  await stack.deploy({ front })
  const reader = await stack.runOf('front')
  await stack.deploy({ front, web })
  expect(await stack.sh('web', 'echo one > /srv/media/a')).toBe('')
  const read = () => stack.sh('front', 'cat /site/index /site/up/media/a')
  const ownersOf = (paths: string) => stack.sh('front', `stat -c %u:%g ${paths}`)
  expect(await read()).toBe('seeded\none')
  expect(await ownersOf('/site /site/up/media')).toBe('1001:101\n1001:101')
  expect(await stack.sh('front', 'touch /site/cache/a; cat /site/robots.txt')).toBe('none')
  expect(await stack.sh('front', 'touch /site/up/media/b')).toContain('Read-only')

  await stack.deploy({
    front,
    web: { ...web, config: { V: '2' }, commands: { release: 'touch /srv/media/released' } },
  })
  expect(await stack.sh('front', 'ls /site/up/media')).toBe('a\nreleased')
  const writer = await stack.runOf('web')
  await fnd.stop('SIGKILL')
  await fnd.start()
  expect([await stack.runOf('front'), await stack.runOf('web')]).toEqual([reader, writer])

  const { number } = await work.json('volumes snapshot shop/web')
  await stack.sh('web', 'echo two > /srv/media/a')
  const restored = await work.run(`volumes restore shop/web ${number} --yes`)
  expect(restored.stderr).toContain('also affects shop/front')
  expect(await read()).toBe('seeded\none')
  await work.ok('volumes cp shop/front:/site/up/media/a saved')
  expect(readFileSync(join(work.dir, 'saved'), 'utf8')).toBe('one\n')

  await work.ok('stop shop')
  await work.ok('volumes rm shop/web /srv/media/* --yes')
  await work.ok('volumes cp old shop/web:/srv/media')
  chownSync(join(work.dir, 'old/photo'), 33, 44)
  chmodSync(join(work.dir, 'old/photo'), 0o600)
  await work.ok('volumes cp old shop/web:media/z --keep-owners')
  await work.ok('start shop')
  expect(await ownersOf('$(find /site/up/media -type f | sort)')).toBe('1001:101\n33:44')
}, 300_000)

test('data follows its name through a rename, a removal, a merge and a backup', async () => {
  using work = new Workspace(fnd)
  const stack = new SharedStack(work, 'blog', daemon.host)
  const mounting = (...named_volumes: string[]) => ({ ...plainFront, named_volumes })
  const store = { ...db, named_volumes: ['all:/var/db'] }
  const first = await stack.deploy({
    store,
    app: { mode: 'service', image: 'front:1', volumes: ['/data'] },
  })
  expect(first).toContain("store keeps its image's VOLUME /var/db/rows")
  expect(first).not.toContain('discarded')
  const diff = await work.run('diff --prune', { env: { DOCKER_HOST: 'none' } })
  expect([diff.code, diff.stdout]).toEqual([0, expect.not.stringContaining('volume')])
  await stack.sh('store', 'echo row > /var/db/rows/a; echo top > /var/db/a')
  await stack.sh('app', 'echo post > /data/a')

  // Like a database, it saves its files for a while after the stop signal.
  const slow = 'trap "sleep 3; echo saved > /data/b; exit" TERM; /start & wait'
  const app = { ...mounting('posts:/data'), args: ['sh', '-c', slow], stop_timeout: 30 }
  const renamed = { ...mounting('posts:/new'), args: ['sh', '-c', 'cp /new/b /tmp; exec /start'] }
  await stack.deploy({ store, app })
  expect(await stack.deploy({ store, renamed })).toContain('stopped')
  expect(await stack.sh('renamed', 'cat /new/a /tmp/b')).toBe('post\nsaved')
  await stack.deploy({ store, renamed: mounting('all:/new:ro') }, '--prune')
  expect(await stack.sh('renamed', 'cat /new/a')).toBe('top')
  await stack.deploy({ store }, '--prune')

  const joined = { store, job: mounting('posts:/posts', 'all:/db:ro') }
  const advice = /fnd (volumes merge \S+ \S+)/.exec(await stack.deploy(joined, '', 1))?.[1]
  await work.ok(`${advice} --yes`)
  await stack.deploy(joined)
  await work.ok('backup saved')
  await work.ok('restore saved --app blog --as copy')
  await work.ok('start copy')
  for (const one of [stack, new SharedStack(work, 'copy', daemon.host)]) {
    expect(await one.sh('job', 'cat /posts/a /db/a')).toBe('post\ntop')
    expect(await one.sh('store', 'cat /var/db/rows/a')).toBe('row')
  }
}, 300_000)

test.each(['', '--prune'])(
  'a release command runs alone after a rename %s',
  async flags => {
    using work = new Workspace(fnd)
    const stack = new SharedStack(work, `renamed${flags}`, daemon.host)
    const common = { ...plainFront, named_volumes: ['rows:/data'] }
    const locking = 'trap "rm /data/lock; exit" TERM; touch /data/lock; /start & wait'
    await stack.deploy({
      old: { ...common, args: ['sh', '-c', locking], stop_timeout: 30 },
    })
    const isFree = 'test ! -e /data/lock && touch /data/alone'
    expect(await stack.sh('old', `${isFree}; ls /data`)).toBe('lock')
    await stack.deploy({ new: { ...common, commands: { release: isFree } } }, flags)
    expect(await stack.sh('new', 'ls /data/alone')).toBe('/data/alone')
  },
  300_000,
)

test('any service finishes a fill that a crash has interrupted, also in a copy', async () => {
  using work = new Workspace(fnd, { 'draft/a': 'a', 'draft/b/c': 'c' })
  const stack = new SharedStack(work, 'half', daemon.host)
  await stack.deploy({ front: { ...plainFront, named_volumes: ['code:/half:ro'] } })
  const [found] = await daemon.docker.listContainers({ filters: { volume: ['/half'] } })
  const dir = found?.Mounts.find(one => one.Destination === '/half')?.Source ?? 'not mounted'
  await fnd.stop('SIGKILL')
  // On Btrfs, the draft must be in the volume's subvolume.
  cpSync(join(work.dir, 'draft'), `${dir}.draft`, { recursive: true })
  beginFill(`${dir}.draft`, dir)
  renameSync(join(dir, '.fnd-filling/a'), join(dir, 'a'))
  await fnd.start()
  await stack.runOf('front')
  await work.ok('backup saved')
  await work.ok('restore saved --app half --as whole')
  await work.ok('start whole')
  await work.ok('restart half/front')
  for (const one of [stack, new SharedStack(work, 'whole', daemon.host)])
    expect(await one.sh('front', 'ls -A /half; cat /half/a /half/b/c')).toBe('a\nb\nac')
}, 300_000)
