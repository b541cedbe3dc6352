/** Enforces memory limits on a host without a memory cgroup. */
import { systemClock } from '../../../base/time/clock.ts'
import { PacedTimer } from '../../../base/time/paced-timer.ts'
import { MemoryGauge } from '../../memory/gauge.ts'
import { machineBytes } from '../proc.ts'
import { readIfRunning, type SandboxedProcess } from '../sandboxed-process.ts'

const watchMs = 100

/** The caller must wake the returned timer whenever a process gets a memory limit. */
export function watchMemory(processes: ReadonlySet<SandboxedProcess>): PacedTimer {
  const gauge = new MemoryGauge(machineBytes)
  return new PacedTimer(systemClock, 'enforcing memory limits', { busyMs: watchMs }, () => {
    if (gauge.mayHaveChanged(performance.now())) {
      for (const one of processes) readIfRunning(one, () => one.watchMemory())
    }
    return processes.values().some(one => one.hasMemoryLimit)
  })
}
