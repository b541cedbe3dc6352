/** `fnd status` in a cluster that still has nodes of a released version. */

import { expect, test } from 'bun:test'
import { until } from '../../until.ts'
import { startCluster } from '../cluster/tmpfs-cluster.ts'
import { binaryOf, releases } from './releases.ts'

test.each([...releases])(
  'an upgraded node names the nodes that still run $commit',
  async release => {
    await using cluster = await startCluster([], await binaryOf(release))
    const [, , n3] = cluster.nodes
    await n3.stop()
    await n3.start()
    const codes = async () => (await n3.status()).warnings.map(({ code }) => code).join()
    await until(
      async () => (await codes()) === 'mixed-versions',
      'the version warning is the only one',
    )
    const { code, out } = await n3.cli('status')
    expect(out).toMatch(/different versions of fnd: 0\.1\.0 .* on n1, n2; .* on n3/)
    expect(out).toContain(`0.1.0 ${release.commit}`)
    expect(code).toBe(0)
    // An upgrade script may also run the command of that release.
    const old = Bun.spawn([await binaryOf(release), 'status', '--url', n3.url, '--token', n3.token])
    expect(await old.exited).toBe(0)
    expect((await n3.status('--ignore', 'mixed-versions')).code).toBe(0)
  },
  300_000,
)
