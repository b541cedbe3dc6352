/**
 * Keeps the first failure of each service's newest version for its deploy. A second start may
 * succeed only because it skips what the first left half done, as a database does with its schema.
 */
import * as is from '../base/shape.ts'
import { inBody } from '../cluster/link/formats.ts'
import { type GatherResult, PeerMethod } from '../cluster/link/peer-method.ts'
import type { ClusterParts } from '../cluster/parts.ts'
import type { InstanceEvent } from '../exec/observers.ts'

export type FirstFailure = is.Infer<typeof isFirstFailure>
const isFirstFailure = is.object({ fnId: is.text, reason: is.text, output: is.text })

/** `ageMs` is the time since the deploy began. */
export type FailureQuery = is.Infer<typeof isQuery>
const isQuery = is.object({ fnIds: is.array(is.text), ageMs: is.number })

const failuresMethod = new PeerMethod('service.first-failures', {
  request: inBody(isQuery),
  response: inBody(is.array(isFirstFailure)),
})

interface Version {
  readonly key: string
  readonly startedMs: number
  /** The instances that fnd has not asked to stop. */
  readonly instanceIds: Set<string>
  failure?: FirstFailure
  isTaken?: boolean
}

export class FirstFailures {
  readonly #cluster: ClusterParts
  readonly #gather: (query: FailureQuery) => Promise<GatherResult<readonly FirstFailure[]>>
  /** By function id. The output may hold secrets, and so stays in this node's memory. */
  readonly #versions = new Map<string, Version>()

  constructor(cluster: ClusterParts) {
    this.#cluster = cluster
    this.#gather = failuresMethod.share(cluster, query => this.#takeLocal(query))
    cluster.store.routes.onChange(({ fnId, after }) => after ?? this.#versions.delete(fnId))
  }

  record(event: InstanceEvent): void {
    const { kind, instanceId, spec } = event
    const { fnId, key } = spec
    const route = this.#cluster.store.routes.fnById(fnId)
    if (!spec.isService || route === undefined) return
    if (kind === 'starting' && this.#versions.get(fnId)?.key !== key)
      this.#versions.set(fnId, { key, startedMs: performance.now(), instanceIds: new Set() })
    const version = this.#versions.get(fnId)
    if (kind === 'starting') version?.instanceIds.add(instanceId)
    if (!['stopping', 'finished', 'start-failed', 'gone'].includes(kind)) return
    if (!version?.instanceIds.delete(instanceId)) return
    const failure = failureOf(event)
    if (failure) version.failure ??= { fnId, reason: failure.reason, output: failure.output }
  }

  /** Returns each failure only once, because the steps of a deploy ask about the same services. */
  async take(query: FailureQuery): Promise<FirstFailure[]> {
    return (await this.#gather(query)).responses.flatMap(({ value }) => value)
  }

  #takeLocal({ fnIds, ageMs }: FailureQuery): FirstFailure[] {
    return fnIds.flatMap(fnId => {
      const version = this.#versions.get(fnId)
      if (version?.failure === undefined || version.isTaken) return []
      version.isTaken = true
      return performance.now() - version.startedMs <= ageMs ? version.failure : []
    })
  }
}

function failureOf(event: InstanceEvent): Omit<FirstFailure, 'fnId'> | undefined {
  if (event.kind === 'start-failed') return event.error.failure
  // A slow init script can fail after its service has begun to count as started.
  const isCrash = event.kind === 'gone' && event.isFailure
  return isCrash ? { reason: event.reason, output: event.output ?? '' } : undefined
}
