import type { Invocations } from '../exec/invocations.ts'
import type { Store } from '../store/replica.ts'
import { handOffTimeoutMs } from './drain.ts'
import type { PrewarmTarget } from './hand-off.ts'
import type { SpreadPlan } from './spread.ts'

/** How long a hand-off waits for code, memory, or further instances of a function that is warm. */
const roomWaitMs = 5000
const pollMs = 20

/**
 * Waits until the other nodes have started this node's share of the services that are spread over
 * them, which they do by themselves. `plans` returns the present plan of each.
 */
export async function waitForSuccessors(plans: () => readonly SpreadPlan[]): Promise<void> {
  const startedMs = performance.now()
  const isAwaited = ({ missingElsewhere, isStartingElsewhere }: SpreadPlan): boolean => {
    const waitMs = isStartingElsewhere ? handOffTimeoutMs : roomWaitMs
    return missingElsewhere > 0 && performance.now() - startedMs < waitMs
  }
  do await Bun.sleep(pollMs)
  while (plans().some(isAwaited))
}

/** Starts instances for the functions that a draining node hands off. */
export async function prewarm(
  invocations: Invocations,
  store: Store,
  hot: readonly PrewarmTarget[],
): Promise<void> {
  const startedMs = performance.now()
  const deadlineMs = startedMs + handOffTimeoutMs
  const isMissing = ({ id, places }: PrewarmTarget) => {
    const route = store.versions.byId(id)
    if (route === undefined || invocations.prewarm(route, places)) return false
    const { starting = 0, free = 0, running = 0 } = invocations.loadOf(route) ?? {}
    const isFirstStarting = starting > 0 && free + running === 0
    return isFirstStarting || performance.now() - startedMs < roomWaitMs
  }
  for (let left = hot.filter(isMissing); left.length > 0; left = left.filter(isMissing)) {
    if (performance.now() > deadlineMs) return
    await Bun.sleep(pollMs)
  }
}
