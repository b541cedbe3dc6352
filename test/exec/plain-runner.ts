import { IdSource } from '../../src/base/ids/ids.ts'
import { systemClock } from '../../src/base/time/clock.ts'
import { Runner, type RunnerOptions } from '../../src/exec/runner.ts'
import type { Starter } from '../../src/exec/start/starter.ts'

/** A runner without a node, whose limits a test does not reach. */
export function runnerOf(starter: Starter, event: RunnerOptions['instances']['event']): Runner {
  return new Runner({
    clock: systemClock,
    ids: new IdSource(systemClock, { machine: 1n, counter: 0 }),
    starter,
    pool: {
      memoryMbMax: 4096,
      startsMax: 4,
      cpus: 2,
      waitingPerFnMax: 100,
      waitingMax: 100,
      waitMs: 60_000,
    },
    headBytesMax: 65_536,
    bodyBytesMax: 0,
    isSaturated: () => false,
    calls: { queued() {}, placed() {}, refused() {}, released() {} },
    instances: { begin() {}, end() {}, event },
  })
}
