/** Follows sails.md: a Sails app on three nodes, through a crash and a deploy. */

import { expect, test } from 'bun:test'
import { appendFileSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { cli, LocalCluster } from '../../cluster-e2e/local-cluster.ts'
import { binary, type Fnd } from '../../e2e/fnd.ts'
import { withClosedHost } from '../../launcher.ts'
import { until } from '../../until.ts'
import { generated, offline, shell } from '../services/generate.ts'
import { Page } from './page.ts'

const page = new Page('sails')
const waitMs = 240_000
const configure = page.take('Deploying')
const deploy = page.take('Deploying')
/** The generator is downloaded first, so that it can run without a network. */
const generate = page
  .take('The app')
  .replace(
    /^npx (\S+)/m,
    (_, name) => `npm exec --yes --package ${name} -- true\n${offline} npx --offline ${name}`,
  )

interface SocketState {
  readonly isConnected: boolean
  readonly heard: readonly string[]
  readonly connects: number
}

async function statusOf(node: Fnd) {
  return JSON.parse((await cli(node, 'status', '--json')).stdout)
}

async function startVisitors(ca: string) {
  const cwd = await generated(
    'socket-client',
    'echo {} > package.json; npm i socket.io-client@4.8.4',
  )
  let answer = Promise.withResolvers<unknown>()
  const child = Bun.spawn(['node', join(import.meta.dir, 'fixtures/visitors.cjs')], {
    cwd,
    env: { PATH: process.env.PATH, NODE_EXTRA_CA_CERTS: ca },
    serialization: 'json',
    ipc: ({ result }) => answer.resolve(result),
  })
  return {
    call<T>(...message: unknown[]): Promise<T> {
      answer = Promise.withResolvers()
      child.send(message)
      const exit = child.exited.then(() => Promise.reject(new Error('the visitors have exited')))
      return Promise.race([answer.promise as Promise<T>, exit])
    },
    [Symbol.dispose]: () => child.kill(),
  }
}

test('visitors stay logged in and connected', async () => {
  using cleanup = new DisposableStack()
  const dir = mkdtempSync(join(tmpdir(), 'fnd-scaling-'))
  cleanup.defer(() => rmSync(dir, { recursive: true, force: true }))
  const app = join(dir, 'shop')
  await shell(
    `cp -a ${await generated('sails', generate)}/shop .
    openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 90 -keyout key.pem \\
      -out cert.pem -subj /CN=shop.example.com -addext subjectAltName=DNS:shop.example.com`,
    dir,
  )
  writeFileSync(join(app, 'config/routes.js'), page.file('config/routes.js'))
  symlinkSync(binary, join(dir, 'fnd'))

  const cert = join(dir, 'cert.pem')
  const tls = { FND_TLS_CERT_FILE: cert, FND_TLS_KEY_FILE: join(dir, 'key.pem') }
  await using cluster = await LocalCluster.prepare(3, { ...tls, ...withClosedHost })
  for (const node of cluster.nodes) await node.start()
  await until(async () => (await statusOf(cluster.node(0))).cluster.voters.length === 3)
  const follow = (node: Fnd, script: string) =>
    shell(
      `export PATH=${dir}:$PATH FND_URL=${node.url} FND_DATA=${node.dataDir} HOME=${dir}
      ${script}`,
      app,
    )
  await follow(cluster.node(0), configure)
  await follow(cluster.node(0), deploy)
  for (const node of cluster.nodes) {
    const runsApp = async () => (await statusOf(node)).redis.connections > 0
    await until(runsApp, 'each node runs an instance', waitMs)
  }

  using visitors = await startVisitors(cert)
  const sockets = () => visitors.call<SocketState[]>('sockets')
  const expectKnownEverywhere = async () =>
    expect(new Set(await visitors.call<string[]>('askEveryNode'))).toEqual(new Set(['known']))
  const broadcast = async (text: string, { port }: Fnd) => {
    await until(async () => (await sockets()).every(one => one.isConnected), 'sockets', waitMs)
    expect(await visitors.call<number>('say', text, port)).toBe(200)
    await until(async () => (await sockets()).every(one => one.heard.includes(text)), text)
  }
  const outcomes = () => visitors.call<Record<string, number>>('outcomes')
  const serveLoad = async () => {
    const before = (await outcomes()).known ?? 0
    await until(async () => ((await outcomes()).known ?? 0) > before + 50, 'load', waitMs)
  }

  const ports = cluster.nodes.map(node => node.port)
  await visitors.call('setPorts', ports)
  for (const [at, port] of [...ports, ...ports].entries()) {
    expect(await visitors.call<number>('logIn', `visitor-${at}`, port)).toBe(200)
  }
  await expectKnownEverywhere()
  await broadcast('first', cluster.node(1))

  await visitors.call('startLoad')
  const leader = await until(async () => {
    for (const node of cluster.nodes) if ((await statusOf(node)).role === 'leader') return node
    return undefined
  })
  const [survivor, other] = cluster.nodes.filter(node => node !== leader) as [Fnd, Fnd]
  await leader.stop('SIGKILL')
  await visitors.call('setPorts', [survivor.port, other.port])
  await serveLoad()
  await expectKnownEverywhere()
  await broadcast('after-the-crash', survivor)

  const before = await sockets()
  await visitors.call('startPeriod')
  appendFileSync(join(app, 'config/routes.js'), '// The second version.\n')
  await follow(survivor, deploy)
  const hasReconnected = (one: SocketState, at: number) =>
    one.connects > (before[at]?.connects ?? 0)
  await until(async () => (await sockets()).every(hasReconnected), 'sockets reconnect', waitMs)
  await serveLoad()
  await broadcast('after-the-deploy', other)
  expect(Object.keys(await outcomes())).toEqual(['known'])
  expect(await visitors.call<string[]>('wrong')).toEqual([])
  page.expectAllUsed()
}, 900_000)
