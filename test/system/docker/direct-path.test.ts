/** The kernel carries the connections from a container to a server with a volume on its node. */
import { afterAll, beforeAll, expect, setDefaultTimeout, test } from 'bun:test'
import { readFileSync } from 'node:fs'
import { announceUpgrade } from '../../../src/config/upgrade.ts'
import { Workspace } from '../../deploy/workspace.ts'
import { Fnd } from '../../e2e/fnd.ts'
import { until } from '../../until.ts'
import { Daemon } from './daemon.ts'
import { makeServiceImage } from './service-images.ts'

const waitMs = 60_000
setDefaultTimeout(3 * waitMs)

const image = 'image: lines:1, pull: never, mode: service'
const server = `${image}, start: node line-server.js`
const project = `name: shop
services:
  db: { ${server}, tcp: [5432], volumes: [/app/data], stop_timeout: 120 }
  any: { ${server}, any_port: true, volumes: [/app/data] }
  cache: { ${server}, tcp: [5432] }
  client: { ${image}, start: node line-client.js, port: 3000, min_instances: 1 }
`

/** A node with the project. The test reaches its client at the container's own address. */
class Stack implements AsyncDisposable {
  daemon!: Daemon
  fnd!: Fnd
  user!: Workspace
  clientAddress = ''
  readonly #resources = new AsyncDisposableStack()
  #connections = 0

  async start(options: { isRemapped?: boolean } = {}): Promise<void> {
    this.daemon = await Daemon.start({ bridge: true, ...options })
    const env = { DOCKER_HOST: this.daemon.host, FND_NETWORK_POOL_SIZE: '0' }
    this.fnd = this.#resources.use(new Fnd(env))
    // Containers outlive a node that is killed, and would keep its directory in use.
    this.#resources.use(this.daemon)
    const files = ['line-server.js', 'line-client.js'].map(name => [
      `/app/${name}`,
      readFileSync(`${import.meta.dir}/fixtures/${name}`, 'utf8'),
    ])
    await makeServiceImage(this.daemon.docker, 'node', 'lines:1', [], Object.fromEntries(files))
    await this.fnd.start()
    this.user = this.#resources.use(new Workspace(this.fnd, { 'app.yaml': project }))
    await this.user.ok('deploy')
    await this.findClient()
  }

  async findClient(): Promise<void> {
    const isUp = async () => (await fetch(`${this.fnd.url}/t/shop/client`)).ok
    await until(isUp, 'the client', waitMs)
    this.clientAddress = (await this.find('client'))?.address ?? ''
  }

  /** The container of a service, and the holder of its network. */
  async find(name: string) {
    const { docker } = this.daemon
    const { id } = await this.user.json(`fns show shop/${name}`)
    const [found] = await docker.listContainers({ filters: { label: [`fnd.io/fn-id=${id}`] } })
    if (found === undefined) return undefined
    const holder = docker.getContainer(found.HostConfig.NetworkMode.replace('container:', ''))
    const { NetworkSettings, State } = await holder.inspect()
    const address = NetworkSettings.Networks.bridge?.IPAddress ?? ''
    return { container: docker.getContainer(found.Id), holder, address, holderPid: State.Pid }
  }

  /** The result sends a line, or only listens. Its first use opens the connection. */
  connect(host: string, port = 5432): (line?: string) => Promise<string> {
    const url = `http://${this.clientAddress}:3000/${++this.#connections}/${host}/${port}`
    return async (line = '') =>
      (await fetch(`${url}/${line}`, { signal: AbortSignal.timeout(waitMs) })).text()
  }

  /** Tries until the server sees the client's own address, and returns that connection. */
  connectDirectly(host: string): Promise<(line?: string) => Promise<string>> {
    const attempt = async () => {
      const send = this.connect(host)
      return (await send('who')) === this.clientAddress && send
    }
    return until(attempt, `a direct connection to ${host}`, waitMs)
  }

  async directPathCheck(): Promise<{ status: string; note: string } | undefined> {
    const { checks } = JSON.parse((await this.user.run('doctor --json')).stdout)
    return checks.find(({ name }: { name: string }) => name === 'direct path')
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#resources.disposeAsync()
  }
}

const stack = new Stack()
beforeAll(() => stack.start(), 10 * waitMs)
afterAll(() => stack[Symbol.asyncDispose]())

const find = async (name: string) => (await stack.find(name)) ?? expect.unreachable()
const inNetworkOf = (pid: number) => ['nsenter', `--net=/proc/${pid}/ns/net`]

/** Removes the address first, so that no FIN of the server arrives. */
async function removeSilently({ container, holder }: Awaited<ReturnType<typeof find>>) {
  await holder.kill()
  await holder.wait()
  await container.remove({ force: true })
  await holder.remove({ force: true }).catch(() => undefined)
}

test('only a server with a volume is reached directly, by name and by address', async () => {
  const { clientAddress, daemon, user } = stack
  await stack.connectDirectly('db')
  await stack.connectDirectly('any')
  const [host = '', port] = (await user.json('fns show shop/db')).tcp[0].address.split(':')
  expect(await stack.connect(host, Number(port))('who')).toBe(clientAddress)
  expect(await stack.connect('cache')('who')).toBe(daemon.gateway ?? '')
  for (const name of ['db', 'any'])
    expect(await stack.connect(name, 5433)('who')).toBe('ECONNREFUSED')
  expect(await stack.directPathCheck()).toMatchObject({ status: 'ok' })
  const inClient = inNetworkOf((await find('client')).holderPid)
  const settings = await Bun.$`${inClient} sysctl -ar route_localnet`.text()
  expect(settings).toMatch(/^(\S+ = 0\n)+$/)
})

test('direct connections are counted', async () => {
  const counts = async (): Promise<[number, number]> => [
    (await stack.user.json('fns show shop/db')).connections,
    Number(/^fnd_tcp_connections\{app="shop"\} (\d+)/m.exec(await stack.user.get('/metrics'))?.[1]),
  ]
  const [before] = await counts()
  for (let opened = 0; opened < 20; opened++) await stack.connectDirectly('db')
  expect((await counts())[0]).toBeGreaterThanOrEqual(before + 20)
  await until(async () => (await counts())[1] >= before + 20, 'the metric has them')
})

async function upgrade(): Promise<void> {
  using _ = announceUpgrade(stack.fnd.pid)
  expect(await stack.fnd.stop()).toBe(0)
}

test.each([
  ['a crash', () => stack.fnd.stop('SIGKILL')],
  ['an upgrade', upgrade],
])('an open connection outlives %s of fnd', async (_, stop) => {
  const open = [await stack.connectDirectly('db'), await stack.connectDirectly('any')]
  const expectOpen = async () => {
    for (const send of open) expect(await send('who')).toBe(stack.clientAddress)
  }
  await stop()
  await expectOpen()
  await stack.fnd.start()
  for (const name of ['db', 'any']) await stack.connectDirectly(name)
  // The search for connections without a server follows the adoption.
  await Bun.sleep(1000)
  await expectOpen()
})

test('a stop lets the server respond and exit, and new connections wait for the next', async () => {
  const [idle, busy] = [await stack.connectDirectly('db'), await stack.connectDirectly('db')]
  const orderlyStops = async () => (await stack.user.ok('logs shop/db')).split('in order').length
  const before = await orderlyStops()
  const restart = stack.user.ok('restart shop/db')
  const ending = idle()
  let hasEnded = false
  void ending.then(() => {
    hasEnded = true
  })
  while (!hasEnded) expect([stack.clientAddress, 'closed']).toContain(await busy('slow'))
  expect(await ending).toBe('closed')
  expect(await stack.connect('db')('who')).toMatch(/^10\./)
  await restart
  expect(await orderlyStops()).toBe(before + 1)
  await stack.connectDirectly('db')
})

test('a client notices a server that is killed, or that goes without a FIN', async () => {
  const killed = await stack.connectDirectly('db')
  await (await find('db')).container.kill()
  expect(await killed()).toBe('closed')
  const cutOff = await stack.connectDirectly('db')
  const other = await stack.connectDirectly('any')
  await removeSilently(await find('db'))
  expect(await cutOff()).toBe('ECONNABORTED')
  expect(await other('who')).toBe(stack.clientAddress)
  await stack.connectDirectly('db')
})

test('a server notices a client that goes without a FIN', async () => {
  await stack.connectDirectly('db')
  const inServer = inNetworkOf((await find('db')).holderPid)
  const { clientAddress } = stack
  const listConnections = () => Bun.$`${inServer} ss -Htn dst ${clientAddress}`.text()
  expect(await listConnections()).not.toBe('')
  await removeSilently(await find('client'))
  await until(async () => (await listConnections()) === '', 'the connections end', waitMs)
  await stack.findClient()
})

test('a client notices an exit while fnd is down, and a silent one at its return', async () => {
  const [killed, cutOff] = [await stack.connectDirectly('any'), await stack.connectDirectly('db')]
  const [any, db] = [await find('any'), await find('db')]
  await stack.fnd.stop('SIGKILL')
  await any.container.kill()
  expect(await killed()).toBe('closed')
  await removeSilently(db)
  await stack.fnd.start()
  expect(await cutOff()).toBe('ECONNABORTED')
  for (const name of ['db', 'any']) await stack.connectDirectly(name)
})

test.each<[string, () => unknown, () => unknown]>([
  ['is down', () => stack.fnd.stop('SIGKILL'), () => stack.fnd.start()],
  [
    'hangs',
    () => process.kill(stack.fnd.pid, 'SIGSTOP'),
    () => process.kill(stack.fnd.pid, 'SIGCONT'),
  ],
])("no rule leads to a stranger with the server's address while fnd %s", async (_, stop, start) => {
  await stack.connectDirectly('db')
  const db = await find('db')
  // The doctor repeats the trial, so that the next connection does not wait for fnd.
  await stack.directPathCheck()
  await stop()
  await using strangers = new AsyncDisposableStack()
  strangers.defer(async () => void (await start()))
  await removeSilently(db)
  // The daemon gives out the lowest free address, so some strangers only fill gaps.
  for (let address = ''; address !== db.address;) {
    const options = { Image: 'lines:1', Cmd: ['node', 'line-server.js'], Env: ['RESPONSE=other'] }
    const stranger = await stack.daemon.docker.createContainer(options)
    strangers.defer(() => stranger.remove({ force: true }))
    await stranger.start()
    address = (await stranger.inspect()).NetworkSettings.Networks.bridge?.IPAddress ?? ''
  }
  await until(
    async () => (await stack.connect(db.address)('who')) === 'other',
    'it listens',
    waitMs,
  )
  expect(await stack.connect('db')('who')).toBe('ECONNREFUSED')
  await strangers.disposeAsync()
  await stack.connectDirectly('db')
})

test('a volume with automatic failover is reached through the relay', async () => {
  await stack.user.ok('fns update shop/any --volume-failover')
  const isRelayed = async () => (await stack.connect('any')('who')) === stack.daemon.gateway
  await until(isRelayed, 'the relay', waitMs)
  await stack.user.ok('fns update shop/any --no-volume-failover')
  await stack.connectDirectly('any')
})

test.each([
  [
    'containers do not reach each other',
    'table inet test { chain out { type filter hook output priority 0; ct status dnat drop; }; }',
    'test',
  ],
  // The table belongs to this `nft` for as long as it runs, so the kernel refuses fnd's.
  ['the kernel refuses', 'table inet fnd-direct { flags owner; }', 'fnd-direct'],
])('the relay serves, and the doctor warns, if %s', async (reason, rules, table) => {
  await stack.connectDirectly('db')
  const inClient = inNetworkOf((await find('client')).holderPid)
  await stack.fnd.stop('SIGKILL')
  const nft = Bun.spawn([...inClient, 'nft', '-i'], { stdin: 'pipe', stdout: 'ignore' })
  nft.stdin.write(`${rules}\n`)
  await until(async () => (await Bun.$`${inClient} nft list tables`.text()).includes(table))
  await stack.fnd.start()
  const warns = async () => (await stack.directPathCheck())?.note.includes(reason)
  await until(warns, 'the warning', waitMs)
  expect(await stack.connect('db')('who')).toBe(stack.daemon.gateway ?? '')

  nft.stdin.write(`delete table inet ${table}\n`)
  await nft.stdin.end()
  await nft.exited
  await upgrade()
  await stack.fnd.start()
  await stack.connectDirectly('db')
})

/** Drops what the direct path sends, as a firewall in the host's forward chain does. */
async function blockDirectPath(): Promise<AsyncDisposable> {
  const inClient = inNetworkOf((await find('client')).holderPid)
  const chain =
    'chain out { type filter hook output priority 0; ct status dnat ct state new drop; }'
  await Bun.$`${inClient} nft ${`table inet test { ${chain}; }`}`
  return {
    [Symbol.asyncDispose]: async () => void (await Bun.$`${inClient} nft delete table inet test`),
  }
}

/** Waits until the results of the client's trials have expired. */
async function untilHeld(): Promise<void> {
  const inClient = inNetworkOf((await find('client')).holderPid)
  const countHeld = async () =>
    (await Bun.$`${inClient} nft list set inet fnd-direct held`.text()).match(/\d+(\.\d+){3}/g)
      ?.length ?? 0
  // `db` and `any` each have a name and a host name, and `db` also has an address.
  await until(async () => (await countHeld()) === 5, 'the trials have expired', waitMs)
}

test('after a firewall is loaded, new connections are relayed, and doctor says why', async () => {
  const { clientAddress, daemon, user } = stack
  const open = await stack.connectDirectly('db')
  await stack.connectDirectly('any')
  const [host = '', port] = (await user.json('fns show shop/db')).tcp[0].address.split(':')
  /** A pool opens its connections together. */
  const connectAll = (): Promise<string[]> =>
    Promise.all([
      ...['db', 'db', 'db', 'any', 'any'].map(name => stack.connect(name)('who')),
      stack.connect(host, Number(port))('who'),
    ])
  {
    await using _ = await blockDirectPath()
    await untilHeld()
    // An idle node has not tried the path meanwhile.
    expect(stack.fnd.logText()).not.toContain('the direct path has stopped working')
    expect(await connectAll()).toEqual(Array<string>(6).fill(daemon.gateway ?? ''))
    expect(stack.fnd.logText().match(/the direct path has stopped working/g)).toHaveLength(1)
    expect(await stack.directPathCheck()).toMatchObject({
      status: 'warn',
      note: expect.stringContaining('although the path has worked before'),
      hint: expect.stringContaining('firewall'),
    })
    expect(await open('who')).toBe(clientAddress)
    await untilHeld()
  }
  expect(await connectAll()).toEqual(Array<string>(6).fill(clientAddress))
  expect(await stack.directPathCheck()).toMatchObject({ status: 'ok' })

  // The doctor needs no connection to notice.
  {
    await using _ = await blockDirectPath()
    expect(await stack.directPathCheck()).toMatchObject({ status: 'warn' })
  }
  expect(await stack.directPathCheck()).toMatchObject({ status: 'ok' })
})

test('with userns-remap, a connection is direct and outlives a crash', async () => {
  await using remapped = new Stack()
  await remapped.start({ isRemapped: true })
  const send = await remapped.connectDirectly('db')
  await remapped.connectDirectly('any')
  expect(await remapped.connect('cache')('who')).toBe(remapped.daemon.gateway ?? '')
  await remapped.fnd.stop('SIGKILL')
  await remapped.fnd.start()
  await remapped.connectDirectly('db')
  expect(await send('who')).toBe(remapped.clientAddress)
}, 600_000)
