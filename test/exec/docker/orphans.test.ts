/** Which containers of other node ids a node stops, and that no volume opens before. */

import { expect, test } from 'bun:test'
import { cpSync, mkdirSync, renameSync } from 'node:fs'
import { join } from 'node:path'
import { nodeLabel } from '../../../src/exec/docker/container/container-spec.ts'
import {
  dataDirLabel,
  marksOf,
  shareMark,
} from '../../../src/exec/docker/survivors/data-dir-label.ts'
import { VolumeGate } from '../../../src/volumes/gate.ts'
import { VolumeMembers } from '../../../src/volumes/members.ts'
import { FunctionUsers, type UsersDeps } from '../../../src/volumes/users.ts'
import { until } from '../../until.ts'
import { FakeDaemon } from './fake-daemon.ts'

function addForeign(daemon: FakeDaemon, nodeId: string, dataDir?: string) {
  const container = daemon.add()
  container.labels = { [nodeLabel]: nodeId, ...(dataDir && { [dataDirLabel]: marksOf(dataDir) }) }
  return container
}

/** The volume is one that no container needs, which would open even without a daemon. */
function openVolume({ launcher }: FakeDaemon): Promise<void> {
  const deps = { exec: { docker: { driver: launcher } } } as unknown as UsersDeps
  return new FunctionUsers(deps, new VolumeMembers(), () => undefined).settleStrays(
    'shop/db',
    new VolumeGate(),
  )
}

test('the marks fit a renamed directory and its replacement, but not a copy', async () => {
  await using daemon = new FakeDaemon()
  const dir = join(daemon.dataDir, 'data')
  mkdirSync(dir)
  const marks = marksOf(dir)
  cpSync(dir, `${dir}.copy`, { recursive: true })
  renameSync(dir, `${dir}.old`)
  mkdirSync(dir)
  const fits = (path: string) => shareMark(marks, marksOf(path))
  expect([`${dir}.old`, dir, `${dir}.copy`, daemon.dataDir].map(fits)).toEqual([
    true,
    true,
    false,
    false,
  ])
})

test("a volume opens only when the former node's containers are gone", async () => {
  await using daemon = new FakeDaemon()
  const orphans = [addForeign(daemon, 'former', daemon.dataDir), addForeign(daemon, 'former')]
  const statesAtOpening = openVolume(daemon).then(() => orphans.map(one => one.state))
  await until(() => orphans.every(one => one.state === 'signalled'), 'both get their signal')
  for (const one of orphans) one.exit()
  expect(await statesAtOpening).toEqual(['exited', 'exited'])
})

test('a volume stays closed while the daemon cannot stop an orphan', async () => {
  await using daemon = new FakeDaemon()
  const orphan = addForeign(daemon, 'former', daemon.dataDir)
  orphan.failing.add('attach').add('kill').add('delete')
  await expect(openVolume(daemon)).rejects.toThrow(
    `cannot stop the container ${orphan.id.slice(0, 12)}`,
  )
  orphan.exit()
  await expect(openVolume(daemon)).resolves.toBeUndefined()
})

test('the containers of other nodes on the same daemon are left alone', async () => {
  await using daemon = new FakeDaemon()
  const elsewhere = join(daemon.dataDir, 'elsewhere')
  const others = [
    addForeign(daemon, 'neighbour', elsewhere),
    addForeign(daemon, 'released'),
    addForeign(daemon, 'moved', daemon.dataDir),
    addForeign(daemon, 'moved', elsewhere),
  ]
  await openVolume(daemon)
  expect(others.filter(one => one.state !== 'running')).toEqual([])
})
