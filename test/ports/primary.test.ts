import { expect, test } from 'bun:test'
import { formatAddress } from '../../src/base/parse/address.ts'
import { privateAddressOf } from '../../src/model/network/private-ports.ts'
import { LocalCluster } from '../cluster-e2e/local-cluster.ts'
import { Workspace } from '../deploy/workspace.ts'
import { Fnd } from '../e2e/fnd.ts'
import { until } from '../until.ts'
import { groupProject } from './group-project.ts'
import { ask, open } from './tcp-client.ts'

async function addressesOn(node: Fnd): Promise<(name: string) => string> {
  const appId = await node.appId('shop')
  return fnName => formatAddress(privateAddressOf(appId, { fnName, port: 5432 }))
}

/** Opens a connection, and waits for its greeting. */
async function hold(address: string): Promise<{ text: string; isClosed: boolean }> {
  const held = { text: '', isClosed: false }
  const socket = open(address)
  for (const event of ['end', 'error']) socket.on(event, () => socket.destroy())
  socket.on('close', () => Object.assign(held, { isClosed: true }))
  socket.on('data', more => Object.assign(held, { text: held.text + more }))
  await until(() => held.text !== '' || held.isClosed, 'a greeting')
  return held
}

test("a group's address leads to the only member that passes the check", async () => {
  await using fnd = await Fnd.start()
  using user = new Workspace(fnd, groupProject)
  await user.ok('deploy .')
  const at = await addressesOn(fnd)
  const [held, direct] = [await hold(at('db')), await hold(at('a'))]
  expect(held.text).toBe('a')
  expect(await user.ok('status')).toContain('shop/db: primary a; 3 of 3 up\n')
  expect((await user.run('fns show shop/db')).stderr).toContain('members: shop/a, shop/b, shop/c')

  await ask(at('b'), '200')
  await until(async () => (await ask(at('db'))) === '', 'two primaries get no new connection')
  expect(held.isClosed).toBe(false)
  const status = await user.ok('status')
  expect(status).toMatch(/shop\/db has 2 primaries \(a, b\).*\[primary-unavailable\]/)
  await user.ok(/see why with: fnd (.*)/.exec(status)?.[1] ?? '')

  await ask(at('b'), '503')
  await ask(at('a'), '204')
  await until(() => held.isClosed, 'the connection to the former primary closes')
  expect(await ask(at('db'))).toBe('')
  const waiting = ask(at('db'))
  await ask(at('c'), '200')
  expect(await waiting).toBe('c')
  // The failed check has restarted nothing.
  expect(direct.isClosed).toBe(false)

  await user.ok('stop shop/a')
  await until(() => direct.isClosed)
  expect(direct.text).toBe('abye')
  expect(await user.ok('status')).toContain('shop/db: primary c; 2 of 3 up; missing a\n')

  const { stderr } = await user.run('deploy db --app shop --name db --tcp 5432 --config ME=single')
  expect(stderr).toContain('the name db belongs to the service db')
  expect(await ask(at('db'))).toBe('single')
  await user.ok('fns rm shop/db')
  expect(await ask(at('db'))).toBe('c')
}, 240_000)

test("when the primary's node is lost, its clients are closed or refused", async () => {
  await using cluster = await LocalCluster.start(3, { FND_ELECTION_TIMEOUT: '5s' })
  // Without the refusal, a connection would outwait this test.
  const patient = groupProject['app.yaml'].replaceAll('code:', 'start_timeout: 600, code:')
  using user = new Workspace(cluster.node(0), { ...groupProject, 'app.yaml': patient })
  await user.ok('deploy .')
  const at = await addressesOn(cluster.node(0))
  const { items } = await cluster.node(0).api('GET', '/fnd/v1/volumes')
  const memberOn = (id: number): string =>
    items.find(({ node }: { node: number }) => node === id).function.slice(-1)
  const [successor, lost] = [memberOn(2), memberOn(3)]
  await ask(at('a'), '503')
  await ask(at(lost), '200')
  // The kernel spreads these over the nodes.
  const holdMany = () => Promise.all(Array.from({ length: 12 }, () => hold(at('db'))))
  const held = await holdMany()
  expect(held.map(({ text }) => text).join('')).toBe(lost.repeat(12))

  await cluster.node(2).stop('SIGKILL')
  await until(() => held.every(({ isClosed }) => isClosed), 'all connections close')
  expect(await ask(at(lost))).toBe('')
  expect((await user.run('status')).stdout).toContain(`no primary; 2 of 3 up; missing ${lost}\n`)
  await ask(at(successor), '200')
  expect((await holdMany()).map(({ text }) => text).join('')).toBe(successor.repeat(12))
}, 240_000)
