/** fnd as root of a user namespace, as in LXC and rootless podman. */
import { expect, test } from 'bun:test'
import type { Check } from '../../../src/health/checks.ts'
import { Workspace } from '../../deploy/workspace.ts'
import { binary, Fnd } from '../../e2e/fnd.ts'
import { deployService } from '../../exec/service/setup.ts'

/** Runs its arguments with 65,536 ids. Only a process outside the namespace can map them. */
const withIds = `
  own=$(readlink /proc/$$/ns/user)
  (
    while [ "$(readlink /proc/$$/ns/user)" = "$own" ]; do sleep 0.01; done
    for map in gid_map uid_map; do env printf '0 0 1\\n1 4000001 65535\\n' > /proc/$$/$map; done
  ) &
  exec unshare -Um sh -c 'until [ "$(id -u)" = 0 ]; do sleep 0.01; done; exec "$@"' sh "$@"`

const settings = { FND_SPARE_WORKERS: '0' }

async function doctor(fnd: Fnd): Promise<Record<string, Check>> {
  const { checks } = await fnd.api('GET', '/fnd/v1/doctor')
  return Object.fromEntries((checks as Check[]).map(check => [check.name, check]))
}

test('with 65,536 ids, functions, web services and volumes are isolated', async () => {
  await using fnd = new Fnd(settings)
  const container = ['unshare', '--pid', '--mount-proc', '--kill-child', binary]
  await fnd.start('sh', ['-ec', withIds, 'sh', ...container])
  expect(await doctor(fnd)).toMatchObject({
    isolation: { note: 'level namespaces' },
    function: { status: 'ok' },
  })

  const { run } = await deployService(fnd)
  expect(await run('process.getuid()')).toBeWithin(50_000, 58_000)
  for (const root of ['', '/..', '/proc/self/root/..']) {
    expect(await run(`fs.readdirSync('${root}${fnd.dataDir}')`)).toBe('ENOENT')
  }
  expect(await run(`fs.writeFileSync('/usr/file', '')`)).toBe('EROFS')

  const keeper = await deployService(fnd, {}, { settings: { volumes: '/data' } })
  const owner = await keeper.run(
    `fs.writeFileSync('/data/file', ''); fs.statSync('/data/file').uid`,
  )
  expect(owner).toBeWithin(58_000, 60_000)
})

test('with a network of its own, a database is reached by name, and only by its app', async () => {
  await using fnd = new Fnd(settings)
  const client = (app: string) => `name: ${app}
services:
  web: {code: ../web, start: node web.js}`
  using work = new Workspace(fnd, {
    'shop/app.yaml': `${client('shop')}\n  db: {code: ../db, start: node db.js, tcp: [5432]}`,
    'blog/app.yaml': client('blog'),
    'db/db.js': `require('net').createServer(one => one.on('error', () => {}).end('rows')).listen(5432)`,
    'web/web.js': `require('http').createServer((_, response) => response.end()).listen(process.env.PORT)`,
  })
  const script = `ip link set lo up
    export FND_DATA=${fnd.dataDir} FND_SPARE_WORKERS=0 DOCKER_HOST=none HOME=$PWD
    "$1" >fnd.log 2>&1 &
    until "$1" apps list >/dev/null 2>&1; do sleep 0.2; done
    for app in shop blog; do "$1" deploy $app >&2; done
    address=$("$1" exec shop/web -- sed -n 's/\\s\\+db\\b.*//p' /etc/hosts)
    "$1" exec shop/web -- bash -c 'cat </dev/tcp/db/5432'
    "$1" exec blog/web -- bash -c "cat </dev/tcp/$address/5432" 2>&1 |
      grep -o -m1 'Connection refused'
    "$1" doctor | grep -o 'closed to other apps'`
  const container = ['unshare', '--net', '--pid', '--mount-proc', '--kill-child']
  const command = ['sh', '-ec', withIds, 'sh', ...container, 'sh', '-ec', script, 'sh', binary]
  await using child = Bun.spawn(command, { cwd: work.dir, stderr: 'pipe' })
  const [output, errors] = await Promise.all([child.stdout.text(), child.stderr.text()])
  expect(output, errors).toBe('rowsConnection refused\nclosed to other apps\n')
}, 120_000)

const hideProc = 'mount --bind /dev/null /proc/uptime'

test.each([
  ['only one id', ['--map-root-user'], 'map 65,536 uids and gids'],
  ['a partly hidden /proc', ['--mount', 'sh', '-ec', hideProc + withIds, 'sh'], 'parts of /proc'],
])('with %s, functions run at level process, and the hint says why', async (_, flags, hint) => {
  await using fnd = new Fnd(settings)
  await fnd.start('unshare', [...flags, binary])
  expect(await doctor(fnd)).toMatchObject({
    isolation: { note: 'level process', hint: expect.stringContaining(hint) },
    function: { status: 'ok' },
  })
  expect(fnd.logText()).toContain(hint)
})
