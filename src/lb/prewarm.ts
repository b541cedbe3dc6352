import type { Invocations } from '../exec/invocations.ts'
import type { Store } from '../store/replica.ts'
import { handOffTimeoutMs } from './drain.ts'
import type { PrewarmTarget } from './hand-off.ts'

/** How long a hand-off waits for code, memory, or further instances of a function that is warm. */
const roomWaitMs = 5000
const pollMs = 20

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
