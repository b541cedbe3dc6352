/** Stores that a service has finished, so that no node starts it again. */
import { ignoreOperational } from '../base/errors.ts'
import { sleep } from '../base/time/wait.ts'
import type { ClusterParts } from '../cluster/parts.ts'
import type { FnSpec } from '../exec/driver.ts'
import type { ExecParts } from '../exec/parts.ts'
import { withoutRollout } from '../model/deploys/rollout.ts'
import { isFinished } from '../model/services/finished.ts'

interface FinishDeps {
  readonly cluster: ClusterParts
  readonly exec: Pick<ExecParts, 'specs'>
}

const retryMs = 250

/** Keeps trying while the cluster takes no changes. The pool starts no instance meanwhile. */
export async function storeFinish({ cluster, exec }: FinishDeps, ended: FnSpec): Promise<void> {
  const { store, state, clock } = cluster
  const { fnId, key } = ended
  const atMs = clock.nowMs()
  for (; ; await sleep(clock, retryMs)) {
    const route = store.routes.fnById(fnId)
    if (route === undefined || isFinished(route.fn)) return
    const { fn, rollout } = route
    const wanted = exec.specs.of(withoutRollout(route))
    if (wanted.service?.restart !== 'on-failure') return
    if (wanted.key !== key) {
      if (exec.specs.of(route).key !== key) return
      // The end of the previous version counts only if the new one fails to replace it.
      if (rollout?.failure === undefined) continue
    }
    const run = { revision: fn.updatedMs, restarts: state.restarts(fnId), rolloutId: rollout?.id }
    await state.propose({ type: 'service.finish', fnId, atMs, ...run }).catch(ignoreOperational)
  }
}
