/** Functions with the runtime `node`, where not every node has Node, and across an upgrade. */
import { expect, setDefaultTimeout, test } from 'bun:test'
import { LocalCluster } from '../../cluster-e2e/local-cluster.ts'
import { Workspace } from '../../deploy/workspace.ts'
import { Fnd } from '../../e2e/fnd.ts'
import { enqueue, waitForResult } from '../../e2e/queued.ts'
import { until } from '../../until.ts'
import { binaryOf, releaseOf } from '../upgrade/releases.ts'
import { patient, startWithNode } from './servers.ts'

setDefaultTimeout(300_000)

const names = `export default () => globalThis.Bun ? 'embedded' : 'node ' + parseInt(process.versions.node)`

test('the trial and every call go to the node that fits', async () => {
  await using cluster = await LocalCluster.prepare(3, patient)
  const [without, fitting, newer] = [cluster.node(0), cluster.node(1), cluster.node(2)]
  await startWithNode(undefined, without)
  await startWithNode('nodejs=20', fitting)
  await startWithNode('nodejs', newer)
  await cluster.waitUntilHealthy()
  using user = new Workspace(without, {
    'a.ts': names,
    'b.ts': `if (!globalThis.Bun) throw new Error('not here')\n${names}`,
    'package.json': '{"engines":{"node":"20.x"}}',
  })

  expect(await user.fails('deploy b.ts --runtime node')).toMatch(/does not start.*not here/s)
  const { fn_id: id } = await user.json('deploy a.ts --runtime node')
  for (const node of cluster.nodes) {
    await until(async () => {
      const route = await (await node.request('GET', `/fnd/v1/fns/${id}/route`)).text()
      return route.match(/no fitting version of Node/g)?.length === 2
    })
    expect(await user.get(`${node.url}/t/default/a`)).toBe('node 20')
    const call = await enqueue(`${node.url}/t/default/a`)
    expect(await waitForResult(node, call)).toMatchObject({ state: 'done' })
  }

  // Without that node, a call fails with the reason, and does not run on something else.
  await fitting.stop()
  const reason = async () => (await user.run('call default/a')).stderr.includes('needs Node 20.x')
  await until(reason, 'the call names what is missing', 60_000)
  expect(await user.fails('deploy a.ts')).toContain('needs Node 20.x')
  await user.ok('fns update default/a --timeout 9')
  await user.ok('fns update default/a --runtime embedded')
  expect(await user.get('/t/default/a')).toBe('embedded')
})

test('a function that had the setting under 0.8.0 keeps working without Node', async () => {
  const released = await binaryOf(releaseOf('d661c39'))
  await using fnd = new Fnd(patient)
  await fnd.start(released)
  using user = new Workspace(fnd, {
    'old.ts': names,
    'early.ts': names,
    'bun.ts': `export default () => Bun.version && 'embedded'`,
  })
  for (const file of ['old.ts', 'early.ts', 'bun.ts'])
    expect(await user.start(`deploy ${file} --runtime node`, { program: released }).ended).toMatch(
      /^0 /,
    )

  const runtimes = () =>
    Promise.all(['old', 'early', 'bun'].map(name => user.get(`/t/default/${name}`)))
  await fnd.stop()
  await startWithNode(undefined, fnd)
  expect(await runtimes()).toEqual(['embedded', 'embedded', 'embedded'])
  expect(await user.fails('deploy old.ts')).toMatch(/cannot run on Node.*found: none/)
  await user.ok('deploy old.ts --runtime embedded')
  expect(await user.fails('deploy bun.ts')).toContain('which lacks Bun.version')
  expect(await runtimes()).toEqual(['embedded', 'embedded', 'embedded'])

  // Installing Node changes nothing before the next deploy.
  await fnd.stop()
  await startWithNode('nodejs=20', fnd)
  expect(await runtimes()).toEqual(['embedded', 'embedded', 'embedded'])
  await user.ok('deploy early.ts')
  expect(await runtimes()).toEqual(['embedded', 'node 20', 'embedded'])
})
