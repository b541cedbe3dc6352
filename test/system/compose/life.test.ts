/** Services that end by themselves or must not run twice, in a real Docker daemon. */
import { expect, setDefaultTimeout, test } from 'bun:test'
import { LocalCluster } from '../../cluster-e2e/local-cluster.ts'
import { Workspace } from '../../deploy/workspace.ts'
import { until } from '../../until.ts'
import { Daemon } from '../docker/daemon.ts'
import { makeServiceImage } from '../docker/service-images.ts'

setDefaultTimeout(600_000)
const waitMs = 120_000

function service(script: string, keys: object = {}): object {
  return { image: 'box:1', command: ['sh', '-c', script], stop_grace_period: '5s', ...keys }
}

async function openShop(nodeCount: number) {
  await using stack = new AsyncDisposableStack()
  const daemon = stack.use(await Daemon.start({ bridge: true }))
  await makeServiceImage(daemon.docker, 'httpd', 'box:1', [], {})
  const env = { DOCKER_HOST: daemon.host, FND_NETWORK_POOL_SIZE: '0', FND_ELECTION_TIMEOUT: '5s' }
  const cluster = stack.use(await LocalCluster.start(nodeCount, () => env))
  for (const node of cluster.nodes)
    stack.defer(async () => void (node.isRunning && (await node.stop())))
  const fnd = cluster.node(0)
  const user = stack.use(new Workspace(fnd))
  const write = (services: object): void =>
    void user.write({ 'compose.yaml': JSON.stringify({ name: 'shop', services }) })
  return Object.assign(stack.move(), {
    daemon,
    cluster,
    fnd,
    user,
    write,
    async deploy(services: object, expectedCode = 0): Promise<string> {
      write(services)
      const { code, stderr } = await user.run('deploy compose.yaml')
      expect(code, stderr).toBe(expectedCode)
      return stderr
    },
    /** The words that a service has printed after a `@`. */
    wordsOf: async (name: string): Promise<string> =>
      (await user.ok(`logs shop/${name}`)).match(/(?<=@)[\w-]+/g)?.join(' ') ?? '',
    async reaches(name: string, state: string): Promise<void> {
      const hasState = async (): Promise<boolean> => {
        const { items } = await fnd.api('GET', '/fnd/v1/services')
        return items.some(
          (one: Record<string, string>) => one.function === `shop/${name}` && one.state === state,
        )
      }
      await until(hasState, `${name} is ${state}`, waitMs)
    },
  })
}

test('a seed runs once for each deploy or command, and for nothing else', async () => {
  await using shop = await openShop(3)
  const { user, deploy, wordsOf, cluster } = shop
  // The job gives the deploy several steps.
  const servicesOf = (word: string) => ({
    seed: service(`echo @${word}`, { volumes: ['/rows'] }),
    pair: service('echo @run', { deploy: { replicas: 2 } }),
    job: service('true', { restart: 'no', depends_on: ['seed', 'pair'] }),
    web: service('exec httpd -f -p 80', { depends_on: ['job', 'seed'] }),
  })
  const first = await deploy(servicesOf('one'))
  expect(first.match(/shop\/seed is finished/g)).toHaveLength(1)
  expect(first).not.toContain('warning')
  expect([await wordsOf('seed'), await wordsOf('pair')]).toEqual(['one', 'run run'])
  await user.ok('diff compose.yaml --exit-code')
  await deploy(servicesOf('one'))
  await deploy(servicesOf('two'))
  for (const verb of ['start', 'restart', 'rollback']) await user.ok(`${verb} shop/seed`)
  const runs = 'one one two two two one'
  expect(await wordsOf('seed')).toBe(runs)

  expect(await user.ok('restart shop')).toBe('restarted shop/web\n')
  await user.ok('config set shop/seed A=1')
  for (const id of [1, 2, 3])
    for (const verb of ['drain', 'undrain']) await user.ok(`nodes ${verb} ${id}`)
  for (const node of cluster.nodes) {
    await node.stop()
    await node.start()
    await shop.reaches('web', 'up')
  }
  expect(await user.ok('fns')).toMatch(/shop\/seed .* finished/)
  expect((await user.run('status')).stdout).toContain('2 finished')
  expect(await shop.fnd.metric('fnd_service_finished{app="shop",fn="seed",type="web"}')).toBe(1)
  expect(await wordsOf('seed')).toBe(runs)
  expect((await wordsOf('pair')).split(' ')).toHaveLength(6)
})

test('a node that stays lost does not make a finished service run again', async () => {
  await using shop = await openShop(3)
  const { user, cluster, wordsOf } = shop
  // While the other nodes are drained, everything runs on the one that will be lost.
  for (const id of [1, 2]) await user.ok(`nodes drain ${id}`)
  await shop.deploy({
    seed: service('echo @run'),
    loader: service('echo @run', { volumes: ['/rows'] }),
    worker: service('echo @run; exec sleep 999'),
  })
  for (const id of [1, 2]) await user.ok(`nodes undrain ${id}`)
  await cluster.waitUntilHealthy()
  await user.ok('volumes snapshot shop/loader')
  expect([await wordsOf('seed'), await wordsOf('loader')]).toEqual(['run', 'run'])
  await cluster.node(2).stop('SIGKILL')

  // The lost node's logs are gone with it, so any word now comes from another run.
  const hasMoved = async (): Promise<boolean> =>
    (await user.run('logs shop/worker')).stdout.includes('@run')
  await until(hasMoved, 'the worker runs on another node', waitMs)
  const expectFinished = async (): Promise<void> => {
    await shop.reaches('worker', 'up')
    await Bun.sleep(5000)
    for (const name of ['seed', 'loader']) {
      expect(await user.ok('fns')).toMatch(new RegExp(`shop/${name} .* finished`))
      expect((await user.run(`logs shop/${name}`)).stdout).not.toContain('@run')
    }
  }
  await expectFinished()
  await user.ok('volumes move shop/loader 1 --force --yes')
  await user.ok('nodes rm 3 --force')
  await expectFinished()
  await user.ok('start shop')
  expect([await wordsOf('seed'), await wordsOf('loader')]).toEqual(['run', 'run'])
})

test('only an unasked exit of a service that never listened finishes it', async () => {
  await using shop = await openShop(1)
  const { daemon, fnd, deploy, wordsOf, reaches } = shop
  const loop = 'trap "exit 0" TERM; echo @run; until rm /tmp/end 2>&-; do sleep 0.2; done'
  const services = {
    worker: service(loop),
    always: service(loop, { restart: 'always' }),
    server: service(`httpd -p 80; ${loop}`),
  }
  const endAll = async (): Promise<void> => {
    const all = await daemon.docker.listContainers()
    for (const { Id } of all.filter(one => one.Command.includes('@run'))) {
      const exec = await daemon.docker.getContainer(Id).exec({ Cmd: ['touch', '/tmp/end'] })
      await exec.start({ Detach: true })
      await until(async () => !(await daemon.docker.listContainers()).some(one => one.Id === Id))
    }
  }
  const expectRuns = async (count: number, ...names: string[]): Promise<void> => {
    for (const name of names) {
      const hasRun = async () => (await wordsOf(name)).split(' ').length === count
      await until(hasRun, `${name} has run ${count} times`, waitMs)
      await reaches(name, 'up')
    }
  }
  await deploy(services)
  await daemon.restart()
  await expectRuns(2, 'worker', 'always', 'server')
  await fnd.stop()
  await fnd.start()
  await expectRuns(3, 'worker', 'always', 'server')

  await endAll()
  await reaches('worker', 'finished')
  await expectRuns(4, 'always', 'server')

  await shop.user.ok('start shop/worker')
  await fnd.stop('SIGKILL')
  await endAll()
  await fnd.start()
  await reaches('worker', 'finished')
  await expectRuns(5, 'always', 'server')
  expect(await wordsOf('worker')).toBe('run run run run')
})

test('versions overlap only for clients, and a failed one gives way to the old one', async () => {
  await using shop = await openShop(3)
  const { deploy, wordsOf } = shop
  const servicesOf = (word: string, rest = 'while :; do sleep 0.2; done') => {
    const script = `trap "sleep 2; echo @end-${word}; exit 0" TERM; echo @${word}; ${rest}`
    const alone = { deploy: { update_config: { order: 'stop-first' } } }
    return {
      clock: service(script),
      server: service(`httpd -p 80; ${script}`),
      alone: service(`httpd -p 80; ${script}`, alone),
    }
  }
  await deploy(servicesOf('a'))
  expect(await deploy(servicesOf('b'))).toContain('shop/clock: stopping the old version')
  await deploy(servicesOf('c', 'exit 1'), 1)
  for (const name of ['clock', 'alone']) {
    await shop.reaches(name, 'up')
    expect(await wordsOf(name)).toMatch(/^a end-a b end-b (c )+b$/)
  }
  expect(await wordsOf('server')).toStartWith('a b ')

  await deploy({ ...servicesOf('b'), clock: service('echo @last') })
  await shop.reaches('clock', 'finished')
  expect(await wordsOf('clock')).toEndWith('c b end-b last')
})

test('a deploy shows a failed first start, and a presumed job that does not end', async () => {
  await using shop = await openShop(1)
  const init = 'if mkdir /rows/made; then echo bad schema; exit 3; fi; exec httpd -f -p 80'
  const services = {
    db: service(init, { volumes: ['/rows'] }),
    cache: service('exec httpd -f -p 80'),
  }
  expect(await shop.deploy(services)).toMatch(/first start of shop\/db .*code 3\n {2}bad schema/)
  expect(await shop.deploy(services)).not.toContain('first start')

  shop.write({ ...services, bot: service('exec sleep 999', { restart: 'no' }) })
  const stuck = shop.user.start('deploy compose.yaml')
  await stuck.prints('bot: the deploy has waited 30 s')
  await until(
    async () => /the job shop\/bot has been running/.test((await shop.user.run('status')).stdout),
    'fnd status names the job',
  )
  await shop.user.ok('abort shop')
  expect(await stuck.ended).toMatch(/waited 30 s.* set x-fnd\.run_once: false/)
})

test('a finished seed runs again when its file changes, but not in a restore', async () => {
  await using shop = await openShop(1)
  const { user, deploy, reaches } = shop
  const worker = service('exec sleep 999')
  const services = { worker, seed: service('. /seed.sh', { volumes: ['./seed.sh:/seed.sh'] }) }
  user.write({ 'seed.sh': 'true' })
  expect(await deploy(services)).toContain('shop/seed is finished')
  user.write({ 'seed.sh': 'echo @changed' })
  await deploy(services)
  expect(await shop.wordsOf('seed')).toBe('changed')

  await user.ok('backup fnd.backup')
  const before = await user.ok('fns show shop/seed')
  await user.ok('restore fnd.backup --app shop --yes')
  await reaches('worker', 'up')
  expect(await user.ok('fns show shop/seed')).toContain(
    /finished since \S+/.exec(before)?.[0] ?? '?',
  )
})
