/** 0.8.0 stored no wanted files: each service applied its own when it started. */

import { afterAll, beforeAll, expect, setDefaultTimeout, test } from 'bun:test'
import { rmSync } from 'node:fs'
import { join } from 'node:path'
import { MountingStack, makeShellImage, shellService } from '../compose/mounting-stack.ts'
import { SharedFolderStack } from '../compose/shared-folder.ts'
import { Daemon } from '../docker/daemon.ts'
import { startDockerNode, withoutNetworkPool } from '../docker/shared.ts'
import { binaryOf, releaseOf } from './releases.ts'

setDefaultTimeout(600_000)

const resources = new AsyncDisposableStack()
let failed: SharedFolderStack
let repeated: SharedFolderStack
let media: MountingStack
let startedBefore: string
const mediaServices = { web: shellService(['./uploads:/uploads']) }

beforeAll(async () => {
  const released = await binaryOf(releaseOf('d661c39'))
  const daemon = resources.use(await Daemon.start({ bridge: true }))
  await makeShellImage(daemon.docker)
  const fnd = resources.use(await startDockerNode(daemon, withoutNetworkPool, released))
  const client = released
  failed = resources.use(new SharedFolderStack(fnd, 'failed'))
  repeated = resources.use(new SharedFolderStack(fnd, 'repeated'))
  for (const stack of [failed, repeated]) {
    await stack.release('one', { client })
    await stack.sh('web', 'touch /data/busy')
    await stack.release('two', { client, code: 1 })
    await stack.sh('web', 'rm /data/busy /data/seen')
  }
  await repeated.ok('restart repeated/web --yes')
  media = resources.use(new MountingStack(fnd, 'media', { 'uploads/.keep': '', 'uploads/a': '1' }))
  await media.deploy(mediaServices, { client })
  rmSync(join(media.dir, 'uploads/a'))
  await media.deploy(mediaServices, { client })
  startedBefore = await failed.startOf('web')

  await fnd.stop('SIGKILL')
  await fnd.start()
})
afterAll(() => resources.disposeAsync())

test('the upgrade changes no file, and the rollback of its failed deploy does', async () => {
  expect([await failed.pages(), await failed.startOf('web')]).toEqual([
    'two one one',
    startedBefore,
  ])
  await failed.ok('rollback failed --yes')
  expect(await failed.pages()).toBe('one one one')
})

test("the repeat of its failed deploy runs the job on that deploy's files", async () => {
  expect(await repeated.pages()).toBe('one one one')
  await repeated.release('two')
  expect([await repeated.pages(), await repeated.sh('web', 'cat /data/seen')]).toEqual([
    'two two two',
    'two',
  ])
  await repeated.ok('rollback repeated --yes')
  expect(await repeated.pages()).toBe('one one one')
})

test('files that it has kept come back with the rollback of their deletion', async () => {
  media.write({ 'uploads/b': '2' })
  expect(await media.deploy(mediaServices)).toContain('removed a')
  await media.ok('rollback media --yes')
  expect(await media.sh('web', 'ls /uploads')).toBe('a')
})
