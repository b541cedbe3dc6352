/** Which stops a lack of memory cuts short. */
import { expect, test } from 'bun:test'
import type { RunningInstance } from '../../../src/exec/calls/active-call.ts'
import type { Instance } from '../../../src/exec/driver.ts'
import { Stops } from '../../../src/exec/instances/stops.ts'
import { specOf } from '../../contract/driver.ts'

/** Begins to stop an instance of 300 MiB, which exits only when it is killed or told to. */
function beginStop(stops: Stops, holdsState: boolean) {
  const { promise: exited, resolve: exit } = Promise.withResolvers<void>()
  const seen = { isKilled: false }
  const instance = {
    exited,
    memoryBytes: () => 300 * 2 ** 20,
    stop(graceMs: number) {
      seen.isKilled ||= graceMs === 0
      if (graceMs === 0) exit()
      return exited
    },
  } as unknown as Instance
  const done = stops.stop({
    instance,
    running: {} as RunningInstance,
    spec: { ...specOf('image'), fnId: 'old', memoryMb: 512, stopTimeoutS: 60, holdsState },
    settled: Promise.resolve(),
    onCutOff() {},
  })
  return { seen, done, exit }
}

test('a full node kills a stopping instance, unless it holds state', async () => {
  const stops = new Stops()
  const [db, web] = [beginStop(stops, true), beginStop(stops, false)]
  stops.hurryForMemory()
  await web.done
  expect([db.seen.isKilled, web.seen.isKilled]).toEqual([false, true])
  db.exit()
})

test.each([
  [300, 'started'],
  [0, 'waiting'],
])('with %d MiB for stops, a start beside a stopping database is %s', async (roomMb, state) => {
  const stops = new Stops()
  const [db, web] = [beginStop(stops, true), beginStop(stops, false)]
  const starting = stops.makeWayFor(specOf('image'), roomMb).then(() => 'started')
  await web.done
  expect(await Promise.race([starting, Bun.sleep(0).then(() => 'waiting')])).toBe(state)
  expect(db.seen.isKilled).toBe(false)
  db.exit()
  await starting
})
