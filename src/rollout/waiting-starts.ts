/** Lists the starts of an app's services that are under way, on all nodes. */
import * as is from '../base/shape.ts'
import { inBody } from '../cluster/link/formats.ts'
import { gatherTimeoutMs, joinLists, PeerMethod } from '../cluster/link/peer-method.ts'
import type { ClusterParts } from '../cluster/parts.ts'
import type { ExecParts } from '../exec/parts.ts'
import type { StartProgress } from '../exec/readiness/progress.ts'
import { withoutRollout } from '../model/deploys/rollout.ts'
import { startStages } from '../model/services/waiting-start.ts'
import type { WireStart } from '../wire/services.ts'

export type ListStarts = (appName: string) => Promise<WireStart[]>

const isStart = is.object({
  app_id: is.text,
  fn: is.text,
  age_ms: is.count,
  stage: is.literal(...startStages),
  reason: is.text,
  awaited_port: is.optional(is.count),
  open_ports: is.array(is.count),
  output: is.text,
})

const startsMethod = new PeerMethod('app.starts', {
  request: inBody(is.object({ appName: is.text, index: is.count })),
  response: inBody(is.array(isStart)),
  timeoutMs: gatherTimeoutMs,
})

export function shareStarts(cluster: ClusterParts, exec: () => ExecParts): ListStarts {
  const { store, readBarrier } = cluster
  // The start of a version that is being replaced must not let the new version's clients go on.
  const isBeingReplaced = ({ spec }: StartProgress): boolean => {
    const route = store.routes.fnById(spec.fnId)
    if (route?.rollout === undefined || route.rollout.failure !== undefined) return false
    return exec().specs.of(withoutRollout(route)).key !== spec.key
  }
  const gather = startsMethod.share(cluster, async ({ appName, index }) => {
    await readBarrier.atLeast(index)
    const all = exec().starter.underWay()
    return all.filter(one => one.spec.appName === appName && !isBeingReplaced(one)).map(toWire)
  })
  return async appName => joinLists(await gather({ appName, index: readBarrier.appliedIndex }))
}

function toWire({ spec, ageMs, stage, reason, condition, ports }: StartProgress): WireStart {
  return {
    app_id: spec.appId,
    fn: spec.fnName,
    age_ms: ageMs,
    stage,
    reason,
    awaited_port: condition.port,
    open_ports: ports?.reachable ?? [],
    output: condition.output ?? '',
  }
}
