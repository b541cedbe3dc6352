/** What happens to nodes, clients and servers of releases before the last one. */
import { expect, setDefaultTimeout, test } from 'bun:test'
import { cli, clusterTimeoutMs } from '../../cluster-e2e/local-cluster.ts'
import { Workspace } from '../../deploy/workspace.ts'
import { Fnd } from '../../e2e/fnd.ts'
import { until } from '../../until.ts'
import { binaryOf, lastRelease, releaseOf } from './releases.ts'
import { startOldCluster } from './stopped-cluster.ts'

setDefaultTimeout(600_000)

test.each(['ae7da61', 'd661c39'])(
  'a cluster of %s serves nothing until its last member is upgraded or removed',
  async commit => {
    const release = releaseOf(commit)
    await using old = await startOldCluster(release)
    const { cluster } = old
    const [first, second, third] = [cluster.node(0), cluster.node(1), cluster.node(2)]
    const { id } = await first.deploy('greet', { source: "export default () => 'hello'" })
    const call = () => fetch(`${first.url}/invoke/${id}`, { method: 'POST' })
    await old.crash()
    await Promise.all([first.start(), second.start(), third.start(await binaryOf(release))])

    const advice = 'Either upgrade every node to fnd 0.9.0 first, or stop all nodes'
    for (const node of [first, third])
      await until(() => node.logText().includes(advice), 'the refusal is logged', clusterTimeoutMs)
    await third.stop('SIGKILL')
    const namesOnlyThird = async () =>
      /start this version on node 3 \([^)]*\), or remove/.test((await cli(first, 'status')).stdout)
    await until(namesOnlyThird, 'the status names the missing member', clusterTimeoutMs)
    for (const response of [await call(), await first.request('POST', '/v2/apps', { name: 'a' })]) {
      expect(response.status).toBe(503)
      expect(await response.json()).toMatchObject({ code: 'upgrade-incomplete' })
    }
    expect((await fetch(`${first.url}/readyz`)).status).toBe(503)

    const removal = await cli(second, 'nodes', 'rm', '--force', '3')
    expect(removal.code, removal.stderr).toBe(0)
    await old.waitUntilUpgraded([first, second])
    expect(await (await call()).text()).toBe('hello')
  },
)

test('an older server and an older client each get one message, and nothing changes', async () => {
  const older = await binaryOf(releaseOf('d661c39'))
  await using fnd = new Fnd({ FND_SPARE_WORKERS: '0' })
  await fnd.start(older)
  using work = new Workspace(fnd, { 'a.js': "export default () => 'a'" })
  for (const line of ['deploy a.js', 'apps list', 'apps create shop']) {
    expect(await work.start(line).ended).toMatch(
      /^1 error: .* too old for this client, which needs fnd 0\.9\.0 .*\nhint: .*\n$/,
    )
  }
  await fnd.stop()
  await fnd.start()
  expect(await work.start('deploy a.js', { program: older }).ended).toMatch(
    /^[12] .*error: This client is too old for the server\. Install/s,
  )
  expect((await fnd.api('GET', '/v2/apps')).items).toEqual([])
  const program = await binaryOf(lastRelease)
  expect(await work.start('deploy a.js', { program }).ended).toStartWith('0 ')
})
