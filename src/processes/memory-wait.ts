/** Lets a release command or a one-off command wait for memory. */
import { systemClock } from '../base/time/clock.ts'
import { pollUntil } from '../base/time/wait.ts'
import type { FnSpec } from '../exec/driver.ts'
import type { NodeMemory, Reservation } from '../exec/memory/node-memory.ts'

export interface MemoryWait {
  readonly memory: NodeMemory
  readonly spec: FnSpec
  readonly type: 'release' | 'exec'
  readonly timeoutMs: number
  readonly isCancelled: () => boolean
  /** Gets a line for the caller when the wait begins. */
  readonly onWait: (line: string) => void
}

const pollMs = 200

/** Returns the reason if the command gets no memory. */
export async function reserveWhenFree(wait: MemoryWait): Promise<Reservation | string> {
  // It has passed `waitToReplace`, and its service is down until it has run.
  const isAdmitted = wait.type === 'release' && wait.spec.volume !== undefined
  let reservation: Reservation | undefined
  await waitUntil(wait, () => {
    reservation ??= wait.memory.reserve(wait.spec, wait.type, { isAdmitted })
    return reservation !== undefined
  })
  return reservation ?? shortageOf(wait)
}

/**
 * Waits until the command would fit in place of its service's processes, which keep running
 * meanwhile. Returns the reason if it does not.
 */
export async function waitToReplace(wait: MemoryWait): Promise<string | undefined> {
  const { memory, spec, type } = wait
  const fits = () =>
    memory.needMbOf(spec, type) <= memory.room().nodeMb + memory.chargeMbOf(spec.fnId)
  await waitUntil(wait, fits)
  return fits() ? undefined : shortageOf(wait)
}

async function waitUntil(wait: MemoryWait, fits: () => boolean): Promise<void> {
  const { timeoutMs, isCancelled, onWait } = wait
  if (fits()) return
  onWait(`fnd: waiting up to ${timeoutMs / 1000} s for memory: ${shortageOf(wait)}\n`)
  await pollUntil(systemClock, () => isCancelled() || fits(), { pollMs, timeoutMs })
}

function shortageOf({ memory, spec, type }: MemoryWait): string {
  return `the node does not have ${memory.needMbOf(spec, type)} MiB free; see fnd nodes usage`
}
