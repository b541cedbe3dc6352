import { expect, test } from 'bun:test'
import type { VolumeWriter } from '../../src/exec/files/volume.ts'
import { VolumeGate } from '../../src/volumes/gate.ts'

test('a snapshot freezes every service that shares the volume, and then thaws them', async () => {
  const gate = new VolumeGate()
  const frozen = new Set<string>()
  for (const user of ['web', 'worker']) {
    const writer: VolumeWriter = {
      stopReason: undefined,
      released: new Promise(() => undefined),
      stop: async () => undefined,
      async freeze() {
        frozen.add(user)
        return { [Symbol.asyncDispose]: async () => void frozen.delete(user) }
      },
    }
    gate.add(user, writer, 0)
  }
  let during: string[] = []
  await gate.frozen(async () => {
    during = [...frozen]
  })
  expect([during, [...frozen]]).toEqual([['web', 'worker'], []])
})

test("freezing without the gate's lock is a bug, also after a holder has failed", async () => {
  const gate = new VolumeGate()
  await expect(gate.frozen(() => Promise.reject(new Error('failed')))).rejects.toThrow('failed')
  await expect(gate.freezeWriters()).rejects.toThrow('broken invariant')
})
