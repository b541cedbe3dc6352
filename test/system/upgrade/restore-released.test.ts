/** Backups made by earlier releases, restored with --paused. */

import { expect, setDefaultTimeout, test } from 'bun:test'
import { join } from 'node:path'
import { cli } from '../../cluster-e2e/local-cluster.ts'
import { binary, Fnd } from '../../e2e/fnd.ts'
import { until } from '../../until.ts'
import { allReleases, binaryOf } from './releases.ts'

setDefaultTimeout(400_000)

test.each(allReleases.slice(0, 2))(
  'a backup of $commit is paused until it is resumed',
  async release => {
    const old = await binaryOf(release)
    await using original = new Fnd()
    await using copy = new Fnd()
    await original.start(old)
    const job = await original.deploy('job', { source: "export default () => 'done'" })
    const backup = join(original.dir, 'fnd.backup')
    await Bun.$`${old} backup ${backup} --url ${original.url} --token ${original.token}`.quiet()
    await Bun.$`${binary} restore ${backup} --data ${copy.dataDir} --paused`.quiet()

    // The old release would ignore the pause.
    await expect(copy.start(old)).rejects.toThrow(/newer fnd/)
    await copy.start()
    const headers = { 'fn-invoke-type': 'detached' }
    await fetch(`${copy.url}/invoke/${job.id}`, { method: 'POST', headers })
    const state = async () => (await copy.api('GET', '/fnd/v1/calls')).items[0].state
    await Bun.sleep(1000)
    expect(await state()).toBe('waiting')
    expect(await cli(copy, 'calls', 'resume')).toMatchObject({ code: 0 })
    await until(async () => (await state()) === 'done', 'the call runs', 60_000)
  },
)
