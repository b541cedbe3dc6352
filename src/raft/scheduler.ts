import { critical } from '../base/faults.ts'
import type { Scheduler } from './ports.ts'

/** The event loop's own turns and timers. */
export const systemScheduler: Scheduler = {
  monotonicMs: () => performance.now(),
  soon: run => void setImmediate(run),
  after: (delayMs, run) => {
    const timer = setTimeout(run, delayMs)
    return () => clearTimeout(timer)
  },
}

/** The same for Raft and storage, where a throw stops the node. */
export const criticalScheduler: Scheduler = {
  monotonicMs: systemScheduler.monotonicMs,
  soon: run => systemScheduler.soon(critical(run)),
  after: (delayMs, run) => systemScheduler.after(delayMs, critical(run)),
}
