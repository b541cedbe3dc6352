import { expect, test } from 'bun:test'
import type { VolumeMount } from '../../../src/exec/files/volume.ts'
import { specOf } from '../../contract/driver.ts'
import { FakeDaemon } from './fake-daemon.ts'

test("the daemon must not run the image's HEALTHCHECK in a container with a volume", async () => {
  await using daemon = new FakeDaemon()
  daemon.refusesCreation = true
  const mount: VolumeMount = { dirs: [], uid: 1000, start: start => start() }
  for (const spec of [specOf('db:1', { mount }), specOf('db:1')]) {
    const request = { spec, instanceId: 'one', containerId: 'one', image: 'db:1', env: {} }
    await expect(daemon.launcher.launch(request)).rejects.toThrow('create failed')
  }
  expect(daemon.creations.map(one => one.Healthcheck)).toEqual([{ Test: ['NONE'] }, undefined])
})
