import { critical } from '../base/faults.ts'
import { systemClock } from '../base/time/clock.ts'
import type { Scheduler } from './ports.ts'

/** The event loop's turns and timers for Raft and storage, where a throw stops the node. */
export const criticalScheduler: Scheduler = {
  monotonicMs: systemClock.monotonicMs,
  soon: run => systemClock.soon(critical(run)),
  after: (delayMs, run) => systemClock.after(delayMs, critical(run)),
}
