/** fnd, Docker and all apps share a real limit of 2 GiB, and one app leaks 20 MiB a second. */
import { expect, test } from 'bun:test'
import { readFileSync } from 'node:fs'
import { containerHeldBytes } from '../../../src/exec/docker/resources/usage.ts'
import { sizedApp } from '../../deploy/sized-app.ts'
import { respondsWith, Workspace } from '../../deploy/workspace.ts'
import { binary, Fnd } from '../../e2e/fnd.ts'
import { MemoryLimit } from '../../memory-limit.ts'
import { until } from '../../until.ts'
import { shareSetup } from '../shared-setup.ts'
import { Daemon } from './daemon.ts'
import { makeServiceImage } from './service-images.ts'

const image = '--image sized:1 --pull never --mode service'
const services = ['db', 'site', 'container']
let fnd: Fnd
let limitedBinary: string
let work: Workspace

const setup = shareSetup(async resources => {
  const memoryLimit = resources.use(new MemoryLimit(2048))
  const daemon = resources.use(await Daemon.start({ bridge: true, memoryLimit }))
  const files = { ...sizedApp('small', { web: 0 }), ...sizedApp('db', { web: 750 }) }
  await makeServiceImage(daemon.docker, 'node', 'sized:1', ['CMD ["node", "/hold.js", "0"]'], {
    '/hold.js': files['small/hold.js'] ?? '',
  })
  fnd = resources.use(new Fnd({ DOCKER_HOST: daemon.host, FND_NETWORK_POOL_SIZE: '0' }))
  limitedBinary = memoryLimit.wrap(binary)
  await fnd.start(limitedBinary)
  // A node that is killed leaves its containers running.
  resources.defer(async () => {
    if (fnd.isRunning) await fnd.stop()
  })
  work = resources.use(new Workspace(fnd, { ...files, 'fn.js': respondsWith('instance') }))
  await work.ok('deploy db --app db --name web --volume data --memory 1024')
  await work.ok('deploy small --app site --name web --min-instances 2')
  await work.ok(`deploy ${image} --app container --name web`)
  await work.ok('deploy fn.js --app function --name web')
  // It has no instance for most of its calls, so it must be able to start on the full node.
  await work.ok('deploy fn.js --app cold --name web --timeout 1 --idle-timeout 1')
})

const visit = (app: string, query = '') => work.get(`/t/${app}/web${query}`)

test.each([
  ['process', 512],
  ['process', 1536],
  ['process', 4096],
  ['container', 512],
  ['container', 1536],
  ['container', 4096],
])(
  'the leak of a %s with --memory %d harms only its own app',
  async (kind, mb) => {
    const app = `${kind}${mb}`
    const source = kind === 'process' ? 'small' : image
    await work.ok(`deploy ${source} --app ${app} --name web --memory ${mb} --timeout 300`)
    const first = await visit(app)
    let isOver = false
    const watch = async (other: string, pauseMs: number): Promise<string[]> => {
      const responses = new Set<string>()
      for (; !isOver; await Bun.sleep(pauseMs)) responses.add(await visit(other))
      return [...responses]
    }
    const watching = Promise.all([
      ...[...services, 'function'].map(other => watch(other, 100)),
      watch('cold', 2500),
    ])
    const leaked = await visit(app, '?grow=4000&pause=200')
    await until(async () => (await visit(app)).startsWith('instance'), 'it runs again', 60_000)
    isOver = true
    const [db, ...others] = await watching
    expect([leaked, await visit(app)]).toEqual(['502', expect.not.stringContaining(first)])
    expect(db).toEqual([expect.stringMatching(/^instance/)])
    expect(others.flat().filter(text => !text.startsWith('instance'))).toEqual([])
    for (const other of services) expect(await work.ok(`logs ${other}/web`)).not.toContain('memory')
    const reason = mb === 512 ? 'out of memory' : 'no memory left on the node (it used'
    expect(await work.ok(`logs ${app}/web`)).toContain(reason)
    const { stdout } = await work.run('status')
    const code = mb === 512 ? 'memory-limit-reached' : 'memory-exhausted'
    expect(stdout).toMatch(new RegExp(`${app}/web.*${code}`))
    await work.ok(`apps rm ${app} --recursive --yes`)
  },
  240_000,
)

test('an exiting container is not measured as the whole machine', async () => {
  await work.ok(`deploy ${image} --app exiting --name web --memory 4096`)
  const { id } = await work.json('fns show exiting/web')
  const pid = (await fnd.describe(id)).instances[0]?.pid ?? 0
  const statusOf = () => readFileSync(`/proc/${pid}/status`, 'utf8')
  const shim = Number(/^PPid:\s+(\d+)/m.exec(statusOf())?.[1])
  expect(containerHeldBytes(pid)).toBeGreaterThan(0)
  process.kill(shim, 'SIGSTOP')
  try {
    process.kill(pid, 'SIGKILL')
    await until(() => statusOf().includes('zombie'))
    // Version 2 still shows its own, empty group.
    expect(containerHeldBytes(pid) ?? 0).toBeLessThan(2 ** 20)
  } finally {
    process.kill(shim, 'SIGCONT')
  }
  await work.ok('apps rm exiting --recursive --yes')
})

test('a container that fills the host is adopted after a crash', async () => {
  setup.discardAfterTest()
  await work.ok('apps rm db --recursive --yes')
  await work.ok(`deploy ${image} --app large --name web --memory 4096 --volume /data --timeout 300`)
  const freeMb = async () => (await fnd.api('GET', '/fnd/v1/status')).memory_mb_available
  await until(async () => (await freeMb()) > 900, 'the database has exited')
  // This leaves only the margins of the other apps, which is too little for a new process.
  const id = await visit('large', `?grow=${await freeMb()}`)
  await fnd.stop('SIGKILL')
  await fnd.start(limitedBinary)
  await until(async () => (await visit('large')) === id, 'it is adopted', 60_000)
})
