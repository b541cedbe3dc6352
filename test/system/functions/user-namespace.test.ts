/** fnd as root of a user namespace, as in LXC and rootless podman. */
import { expect, test } from 'bun:test'
import type { Check } from '../../../src/health/checks.ts'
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
