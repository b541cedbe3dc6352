/** A team's day on three nodes, with the manual's commands. Their clocks begin a day behind. */
import { expect, test } from 'bun:test'
import { LocalCluster } from '../../cluster-e2e/local-cluster.ts'
import { Workspace } from '../../deploy/workspace.ts'
import { binary, Fnd } from '../../e2e/fnd.ts'
import { until } from '../../until.ts'
import { shiftedClock } from '../shifted-clock.ts'

const pay = `export default {
  fetch(request) {
    if (request.url.endsWith('?card=4000')) console.error('payment error: card 4000 declined')
    return new Response(process.env.DB_PASSWORD + ' accepted')
  },
}`

function startYesterday(node: Fnd, ...flags: string[]): Promise<void> {
  return node.start('env', [...shiftedClock('-1d'), binary, ...flags])
}

/** Calls every node in a loop, and keeps each response as `<status> <body>`. */
function startLoad(nodes: readonly Fnd[]) {
  const responses: string[] = []
  let isStopped = false
  const loops = nodes.map(async ({ url }) => {
    while (!isStopped) {
      const call = fetch(`${url}/t/shop/pay`).then(async one => `${one.status} ${await one.text()}`)
      responses.push(await call.catch(String))
      await Bun.sleep(5)
    }
  })
  return {
    async waitForMore() {
      const count = responses.length + 30
      await until(() => responses.length >= count, 'more calls have ended')
    },
    async stop() {
      isStopped = true
      await Promise.all(loops)
      return responses
    },
  }
}

test('CI, revocation, audit, rotation under load, and the error of yesterday', async () => {
  await using cluster = await LocalCluster.prepare(3)
  const [n1, n2, n3] = [cluster.node(0), cluster.node(1), cluster.node(2)]
  await startYesterday(n1)
  using laptop = new Workspace(n1)
  using pipeline = new Workspace(n2, { 'pay.ts': pay })
  const onNode = (node: Fnd) => ({
    env: { FND_URL: node.url, FND_TOKEN: '', FND_DATA: node.dataDir },
  })
  const joinToken = (await laptop.ok('token', onNode(n1))).trim()
  for (const node of [n2, n3]) await startYesterday(node, '--join-token', joinToken)
  await cluster.waitUntilHealthy()

  // The operator logs in, and from then on relies on the stored context.
  const stored = { env: { FND_URL: '', FND_TOKEN: '' } }
  const admin = (line: string, stdin = '') => laptop.ok(line, { ...stored, stdin })
  const leaked = n1.token
  await admin(`login ${n3.url}`, leaked)
  expect(await admin('token list')).toMatch(/fnd:admin .* 2\n$/)
  for (const app of ['shop', 'billing']) await admin(`apps create ${app}`)
  await admin('secrets set shop DB_PASSWORD', 'hunter2')

  const token = await admin('tokens create shop-ci --role deploy --app shop --ttl 90d')
  const ci = { env: { FND_TOKEN: token.trim() } }
  await pipeline.ok('deploy pay.ts --app shop', ci)
  expect(await pipeline.ok('call shop/pay', ci)).toStartWith('hunter2 ')
  expect(await pipeline.fails('deploy pay.ts --app billing', ci)).toMatch(/^4 .*app shop/)
  expect(await pipeline.fails('backup fnd.backup', ci)).toMatch(/^4 .*needs admin/)
  await admin('tokens revoke shop-ci')
  expect(await pipeline.fails('deploy pay.ts --app shop', ci)).toMatch(/^4 .*revoked/s)
  expect(await pipeline.get('/t/shop/pay?card=4000')).toStartWith('hunter2 ')

  await admin('tokens create support --role read')
  const load = startLoad(cluster.nodes)
  await load.waitForMore()
  const rotated = await laptop.run('rotate admin-token', stored)
  expect(rotated.stderr).toMatch(/updated the context.*support +read.*taken a backup/s)
  expect(cluster.nodes.map(node => `${node.token}\n`)).toEqual(Array(3).fill(rotated.stdout))
  await load.waitForMore()
  expect(await admin('rotate secrets-key')).toBe('re-encrypted 1 value with a new key\n')
  await load.waitForMore()
  expect((await load.stop()).filter(one => !one.startsWith('200 hunter2 '))).toEqual([])
  for (const node of cluster.nodes) {
    const thief = { env: { FND_URL: node.url, FND_TOKEN: leaked } }
    expect(await laptop.fails('apps list', thief)).toStartWith('4 ')
    await laptop.ok('apps list', onNode(node))
  }
  await using intruder = new Fnd({ FND_JOIN: n2.environment.FND_ADVERTISE ?? '' })
  await expect(startYesterday(intruder, '--join-token', joinToken)).rejects.toThrow('was revoked')

  const audit = await admin('audit')
  for (const record of [
    /fnd:admin .*join-token\.create/,
    /fnd:admin .*token\.create .*shop-ci/,
    /shop-ci .*fn\.deploy .*shop.*pay/,
    /shop-ci .*refused .*billing/,
    /shop-ci .*refused .*backup/,
    /fnd:admin .*token\.revoke .*shop-ci/,
    /fnd:admin .*admin-token\.rotate/,
    /fnd:admin .*secrets-key\.rotate/,
  ]) {
    expect(audit).toMatch(record)
  }

  await Promise.all(cluster.nodes.map(node => node.stop()))
  await Promise.all(cluster.nodes.map(node => node.start()))
  await cluster.waitUntilHealthy()
  await cluster.waitUntilConverged()
  const found = await laptop.ok('logs --since 2d --until 12h --grep error', onNode(n1))
  expect(found).toMatch(/^[^\n]*payment error: card 4000 declined\n$/)
  expect(await laptop.ok('logs --since 12h --grep error', onNode(n1))).not.toContain('declined')
  expect(await laptop.ok('call shop/pay', onNode(n3))).toStartWith('hunter2 ')
}, 180_000)
