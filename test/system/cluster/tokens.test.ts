/** Tokens and the audit log on three nodes. */

import { beforeEach, expect, setDefaultTimeout, test } from 'bun:test'
import { samples } from '../../api/access/routes.ts'
import { createSampleApps, usesUp } from '../../api/access/sample-apps.ts'
import { clientOf } from '../../api/access/server.ts'
import { LocalCluster, leaderOf } from '../../cluster-e2e/local-cluster.ts'
import { Workspace } from '../../deploy/workspace.ts'
import type { Fnd } from '../../e2e/fnd.ts'
import { until } from '../../until.ts'
import { shareSetup } from '../shared-setup.ts'

setDefaultTimeout(120_000)

let cluster: LocalCluster
let leader: Fnd
let followers: [Fnd, Fnd]

const setup = shareSetup(async resources => {
  cluster = resources.use(await LocalCluster.start(3))
})
// A test that freezes the nodes may cause an election.
beforeEach(async () => {
  await cluster.waitUntilHealthy()
  leader = await leaderOf(cluster.nodes)
  followers = cluster.nodes.filter(node => node !== leader) as [Fnd, Fnd]
})

async function create(name: string, app = 'shop'): Promise<string> {
  const body = { name, role: 'deploy', app }
  return (await followers[0].api('POST', '/fnd/v1/tokens', body)).token
}

async function statusAt(node: Fnd, token: string, method = 'GET', path = '/fnd/v1/whoami') {
  const headers = { authorization: `Bearer ${token}` }
  return (await fetch(node.url + path, { method, headers })).status
}

const statuses = (token: string) => Promise.all(cluster.nodes.map(node => statusAt(node, token)))

test('every node knows of a token and its revocation, and has the same records', async () => {
  const token = await create('ci', 'blog')
  expect(await statuses(token)).toEqual([200, 200, 200])
  const { invokeUrl } = await leader.create('f', 'example/image', { app: 'blog' })
  const headers = { 'fn-invoke-type': 'detached', 'fnd-delay': '1h' }
  const id = (await fetch(invokeUrl, { method: 'POST', headers })).headers.get('fn-call-id')
  expect(await statusAt(followers[1], token, 'POST', `/fnd/v1/calls/${id}/drop`)).toBe(409)
  expect(await statusAt(followers[1], token, 'DELETE', `/fnd/v1/calls/${id}`)).toBe(200)
  await followers[0].api('DELETE', '/fnd/v1/tokens/ci')
  expect(await statuses(token)).toEqual([401, 401, 401])
  await cluster.waitUntilConverged()
  for (const node of cluster.nodes) {
    const { items } = await node.api('GET', '/fnd/v1/audit?actor=ci')
    expect(items).toMatchObject([
      { action: 'calls.cancel', app: 'blog', summary: `call ${id}` },
      { action: 'refused', app: 'blog', summary: expect.stringMatching(/^calls\.drop of call /) },
    ])
  }
})

/** The sample call never runs, and there is no Docker. */
const failures: Record<string, number> = {
  'GET /v2/fns/{fn}/calls/{waiting}/log': 404,
  'GET /fnd/v1/calls/{waiting}/log': 404,
  'GET /fnd/v1/calls/{waiting}/response': 409,
  'PUT /fnd/v1/deploy-locks/{app}/unknown': 409,
  'POST /fnd/v1/trials?app={app}': 503,
  'POST /fnd/v1/fns/{fn}/exec/1-unknown/input': 404,
  // The sample function has no container.
  'POST /fnd/v1/fns/{fn}/enter': 400,
}

test('every request of a token for one app works through a follower', async () => {
  const follower = clientOf(followers[0].url, followers[0].token)
  const { seed, send, prepare } = await createSampleApps(follower)
  const token = await create('walker')
  const newestId = async () => (await follower.audit('actor=walker'))[0]?.id
  for (const sample of samples) {
    const [line, access] = sample
    if (!/^(token|invoke|read|deploy) (app|any|code)$/.test(access)) continue
    // The sample function has no volume. The next test has one.
    if (line.includes('/volumes/')) continue
    await prepare(line, 'shop')
    const before = await newestId()
    const { status, text } = await send(sample, token, 'shop')
    const who = `${line}: ${status} ${text.slice(0, 300)}`
    expect(status < 300 ? 200 : status, who).toBe(failures[line] ?? 200)
    const isCall = access.startsWith('invoke') || /\/(test|input)$/.test(line)
    // A request for certificates only hurries orders that fnd places anyway.
    // The changes that a deploy makes have records of their own, unlike its lock and its attempt.
    const isChange = !/^(GET|HEAD)|\/deploy-(locks|attempt)|\/certificates$/.test(line) && !isCall
    expect((await newestId()) !== before, who).toBe(isChange)
    if (usesUp(line)) await seed('shop')
  }
  expect((await followers[0].api('GET', '/fnd/v1/status')).role).toBe('follower')
  await cluster.waitUntilConverged()
  const paths = ['/fnd/v1/audit?per_page=100', '/v2/apps', '/fnd/v1/calls?per_page=100']
  await until(async () => {
    const [first, ...others] = await Promise.all(
      cluster.nodes.map(async node => {
        const lists = await Promise.all(paths.map(path => node.api('GET', path)))
        return JSON.stringify(lists).replaceAll(node.url, '')
      }),
    )
    return others.every(one => one === first)
  }, 'all nodes list the same')
})

test('a token for one app works with its volume through a follower', async () => {
  using user = new Workspace(leader, { 'kept.js': "export default () => 'ok'", a: 'text' })
  await user.ok('deploy kept.js --app shop --volume data')
  const access = `--url ${followers[0].url} --token ${await create('keeper')}`
  await user.ok(`volumes cp a shop/kept:data ${access}`)
  const { number } = await user.json(`volumes snapshot shop/kept ${access}`)
  expect(await user.ok(`volumes snapshots shop/kept ${access}`)).toContain('manual')
  await user.ok(`volumes restore shop/kept ${number} --yes ${access}`)
  await user.ok(`volumes cp shop/kept:data/a b ${access}`)
  expect(await Bun.file(`${user.dir}/b`).text()).toBe('text')
  await user.ok('fns rm shop/kept')
  await user.ok(`volumes rm shop/kept --yes ${access}`)
  await until(
    async () => (await leader.api('GET', '/fnd/v1/audit?actor=keeper')).items.length === 5,
  )
})

test('a node that misses a revocation does not accept the token afterwards', async () => {
  const token = await create('missed')
  const [lagging, other] = followers
  lagging.process.kill('SIGSTOP')
  await leader.api('DELETE', '/fnd/v1/tokens/missed')
  for (const node of [leader, other]) node.process.kill('SIGSTOP')
  lagging.process.kill('SIGCONT')
  // It may still find the revocation in its socket buffer.
  expect([401, 503]).toContain(await statusAt(lagging, token))
  expect((await lagging.request('GET', '/fnd/v1/backup')).status).toBe(200)
  for (const node of [leader, other]) node.process.kill('SIGCONT')
  await until(async () => (await statuses(token)).every(status => status === 401))
})

test('leaving and removing a node are recorded', async () => {
  setup.discardAfterTest()
  const { node_id: id } = await followers[0].api('GET', '/fnd/v1/status')
  const retry = (node: Fnd, method: string, path: string) =>
    until(async () => (await node.request(method, path)).ok)
  await retry(leader, 'DELETE', `/fnd/v1/nodes/${id}`)
  await retry(followers[1], 'POST', '/fnd/v1/leave')
  await until(async () => {
    const text = await (await leader.request('GET', '/fnd/v1/audit?action=node')).text()
    return text.includes('node.leave') && text.includes('node.remove')
  })
})
