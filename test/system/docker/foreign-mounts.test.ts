/** Finds the writer of a volume without a Docker daemon. */

import { expect, test } from 'bun:test'
import { mkdirSync, mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { FndError } from '../../../src/base/errors.ts'
import { VolumeGate } from '../../../src/volumes/gate.ts'
import { VolumeMembers } from '../../../src/volumes/members.ts'
import { FunctionUsers, type UsersDeps } from '../../../src/volumes/users.ts'

async function mountElsewhere(source: string, mode: 'rw' | 'ro') {
  const script = `mount --bind -o ${mode} "$0" /mnt && echo mounted && exec sleep 600`
  const child = Bun.spawn(['unshare', '--mount', 'sh', '-c', script, source])
  await child.stdout.getReader().read()
  return {
    pid: child.pid,
    async [Symbol.asyncDispose]() {
      child.kill()
      await child.exited
    },
  }
}

test('without a daemon, a volume stays closed while another namespace has it', async () => {
  using resources = new DisposableStack()
  const root = mkdtempSync(join(tmpdir(), 'fnd mounts-'))
  resources.defer(() => rmSync(root, { recursive: true }))
  for (const epoch of ['1', '10']) mkdirSync(join(root, epoch, 'files/data'), { recursive: true })
  const survivors = { keepOnVolume: () => Promise.reject(new FndError('docker-unavailable')) }
  const deps = { exec: { docker: { driver: { survivors } } } } as unknown as UsersDeps
  const users = new FunctionUsers(deps, new VolumeMembers(), () => join(root, '1'))
  const open = () => users.settleStrays('shop/db', new VolumeGate())

  await using _reader = await mountElsewhere(join(root, '1/files/data'), 'ro')
  await using _neighbour = await mountElsewhere(join(root, '10/files/data'), 'rw')
  {
    await using writer = await mountElsewhere(join(root, '1/files/data'), 'rw')
    await expect(open()).rejects.toThrow(`the process ${writer.pid} of an earlier run`)
  }
  expect(await open()).toBeUndefined()
})
