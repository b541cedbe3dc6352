/** An idle node rests, and still notices what its apps do on their own. */
import { expect, test } from 'bun:test'
import { readdirSync, readFileSync } from 'node:fs'
import { ignoreCodes } from '../../src/base/errors.ts'
import { Fnd } from '../e2e/fnd.ts'
import { server } from '../exec/service/setup.ts'
import { wakeUpsOf } from '../processes.ts'
import { until } from '../until.ts'
import { Workspace } from './workspace.ts'

/** About 20 are usual without cgroups. Polling each process takes hundreds. */
const wakeUpsMax = 60

/** The minor numbers of the cgroup file systems, in hexadecimal as in `fdinfo`. */
const cgroupDevices = new Set(
  readFileSync('/proc/self/mountinfo', 'utf8')
    .matchAll(/^\d+ \d+ 0:(\d+) .* - cgroup2? /gm)
    .map(([, minor]) => Number(minor).toString(16)),
)

function watchedTreeKindsOf(pid: number): number {
  const read = (fd: string) => readFileSync(`/proc/${pid}/fdinfo/${fd}`, 'utf8')
  const infos = readdirSync(`/proc/${pid}/fdinfo`).map(fd =>
    ignoreCodes(['ENOENT'], () => read(fd)),
  )
  // `DirectoryWatches` sets the flag IN_ONESHOT, which is the mask's highest bit.
  const watches = [...new Set(infos)].map(
    info => /^inotify wd:.* sdev:(\w+) mask:8/m.exec(info ?? '')?.[1],
  )
  // As root, fnd also watches the counters of its cgroups.
  return watches.filter(device => device !== undefined && !cgroupDevices.has(device)).length
}

test('a service with a volume and workers causes no polling', async () => {
  await using fnd = await Fnd.start()
  using user = new Workspace(fnd, {
    'package.json': '{}',
    Procfile: 'web: node server.js\nworker: sleep 1000\nclock: sleep 1000\n',
    'server.js': server,
  })
  await user.ok('deploy . --app default --name idle --volume data --volume-size 1MiB')
  const url = `${fnd.url}/t/default/idle`
  const run = async (body: string) => (await fetch(url, { method: 'POST', body })).json()
  await until(() => watchedTreeKindsOf(fnd.pid) === 2, 'the volume and the workspace are watched')
  await until(async () => {
    const before = wakeUpsOf(fnd.pid)
    await Bun.sleep(1000)
    return wakeUpsOf(fnd.pid) - before <= wakeUpsMax
  }, 'the event loop rests')

  const bind =
    "new Promise(done => require('net').createServer().listen(9100, () => done('bound')))"
  expect(await run(bind)).toBe('bound')
  await run("fs.writeFileSync('late.db', 'x')")
  await until(
    async () => (await user.ok('logs default/idle')).includes('late.db'),
    'the file is found',
  )
  // The app may be killed before it responds.
  await run("fs.writeFileSync('data/large', Buffer.alloc(2 ** 21, 1))").catch(() => undefined)
  await until(async () => (await fetch(url)).status === 507, 'the volume counts as full')
}, 180_000)
