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

test.each([
  ['a new writer is killed', false, 0],
  ['an adopted writer gets its grace period', true, 30_000],
])('if the gate closes during a start, %s', async (_, isAdopted, expectedMs) => {
  const gate = new VolumeGate()
  const gracesMs: number[] = []
  const writer: VolumeWriter = {
    stopReason: undefined,
    released: new Promise(() => undefined),
    stop: async graceMs => void gracesMs.push(graceMs),
    freeze: async () => new AsyncDisposableStack(),
  }
  if (isAdopted) gate.add('db', writer, 30_000)
  const closing = Promise.withResolvers<void>()
  const start = gate.pass('db', 30_000)
  await start(async () => {
    closing.resolve(gate.close('db', 'a test closes it'))
    await Bun.sleep(0)
    return writer
  })
  await closing.promise
  expect(gracesMs[0]).toBe(expectedMs)
})
