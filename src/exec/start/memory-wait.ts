/** Lets a command wait for memory. */
import { FndError } from '../../base/errors.ts'
import { systemClock } from '../../base/time/clock.ts'
import { pollUntil } from '../../base/time/wait.ts'
import type { FnSpec } from '../driver.ts'
import type { NodeMemory, Reservation } from '../memory/node-memory.ts'

export interface MemoryWait {
  readonly memory: NodeMemory
  readonly spec: FnSpec
  readonly type: string
  readonly timeoutMs: number
  readonly signal: AbortSignal
  /** Gets a line for the caller when the wait begins. */
  readonly onWait: (line: string) => void
}

const pollMs = 200

/** Rejects with `exec-no-room` if the command gets no memory. */
export async function reserveWhenFree(wait: MemoryWait): Promise<Reservation> {
  // A release command with a volume was admitted by `waitToReplace` before its service stopped.
  // Making it wait again would prolong the outage.
  const isAdmitted = wait.type === 'release' && wait.spec.volume !== undefined
  let reservation: Reservation | undefined
  await waitUntil(wait, () => {
    reservation ??= wait.memory.reserve(wait.spec, wait.type, { isAdmitted })
    return reservation !== undefined
  })
  if (reservation === undefined) throw new FndError('exec-no-room', { detail: shortageOf(wait) })
  return reservation
}

/**
 * Waits until the command would fit in place of its service's processes, which keep running
 * meanwhile. Rejects with `exec-no-room` if it does not.
 */
export async function waitToReplace(wait: MemoryWait): Promise<void> {
  const { memory, spec, type } = wait
  const fits = () =>
    memory.needMbOf(spec, type) <= memory.room().nodeMb + memory.chargeMbOf(spec.fnId)
  await waitUntil(wait, fits)
  if (!fits()) throw new FndError('exec-no-room', { detail: shortageOf(wait) })
}

async function waitUntil(wait: MemoryWait, fits: () => boolean): Promise<void> {
  const { timeoutMs, signal, onWait } = wait
  if (fits()) return
  onWait(`fnd: waiting up to ${timeoutMs / 1000} s for memory: ${shortageOf(wait)}\n`)
  await pollUntil(systemClock, () => signal.aborted || fits(), { pollMs, timeoutMs })
}

function shortageOf({ memory, spec, type }: MemoryWait): string {
  return `the node does not have ${memory.needMbOf(spec, type)} MiB free; see fnd nodes usage`
}
