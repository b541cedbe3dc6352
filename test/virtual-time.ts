/** The simulation's clock for a test of a single part. Time passes only in `advance`. */
import { NodeClock, Process, timerClockOf } from './sim/clock.ts'
import { World } from './sim/world.ts'

export function virtualTime() {
  const world = new World(1, false)
  const process = new Process(world, new NodeClock(world, world.prng), world.prng, run => run())
  return {
    clock: timerClockOf(process, () => world.nowMs),
    advance: (ms: number) => world.runUntil(world.nowMs + ms, () => undefined),
  }
}
