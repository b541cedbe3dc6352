import * as is from '../base/shape.ts'
import { inBody, inHead, openEnum } from '../cluster/link/formats.ts'
import { PeerMethod } from '../cluster/link/peer-method.ts'
import type { ClusterParts } from '../cluster/parts.ts'
import type { Gathered } from './coordinator.ts'
import type { KeptInstances } from './kept.ts'
import type { StandbyReport, Standbys } from './standbys.ts'
import type { WorkerReport } from './workers.ts'

interface OwnReport {
  readonly reports: readonly StandbyReport[]
  /** The functions whose kept instances are starting there. */
  readonly warming: readonly { readonly node: number; readonly fnId: string }[]
}

/** With `appId` the result has only that app, but also what its instances have printed. */
export type GatherReports = (appId?: string) => Promise<Gathered & OwnReport>

const isWorkerReport = is.objectOf<WorkerReport>({
  name: is.text,
  state: openEnum(),
  reason: is.optional(is.text),
  output: is.optional(is.text),
})

const isStandbyReport = is.objectOf<StandbyReport>({
  node: is.count,
  fnId: is.text,
  id: is.text,
  state: openEnum(),
  old: openEnum(),
  reason: is.optional(is.text),
  home: is.optional(is.count),
  workers: is.optional(is.array(isWorkerReport)),
  hasOnlyWorkers: is.optional(is.boolean),
  commandCall: is.optional(is.text),
  stopsFirst: is.optional(is.boolean),
  expectsRoom: is.optional(is.boolean),
  readyCount: is.optional(is.count),
  output: is.optional(is.text),
})

const reportMethod = new PeerMethod('rollouts.report', {
  request: inHead(is.object({ index: is.count, appId: is.optional(is.text) })),
  response: inBody(
    is.objectOf<OwnReport>({
      reports: is.array(isStandbyReport),
      warming: is.array(is.object({ node: is.count, fnId: is.text })),
    }),
  ),
})

function withoutOutput({ output, workers, ...report }: StandbyReport): StandbyReport {
  return { ...report, workers: workers?.map(({ output, ...worker }) => worker) }
}

export function serveReports(deps: {
  readonly cluster: ClusterParts
  readonly standbys: Standbys
  readonly kept: KeptInstances
}): GatherReports {
  const { store, peers, readBarrier } = deps.cluster
  const node = store.identity.nodeId
  const ownReport = (appId: string | undefined): OwnReport => {
    const all = deps.standbys.advance()
    if (appId === undefined) return { reports: all.map(withoutOutput), warming: [] }
    return {
      reports: all.filter(({ fnId }) => store.routes.fnById(fnId)?.app.id === appId),
      warming: deps.kept.warming(appId).map(({ fn }) => ({ node, fnId: fn.id })),
    }
  }
  const gather = reportMethod.share(deps.cluster, async ({ index, appId }) => {
    await readBarrier.atLeast(index)
    return ownReport(appId)
  })
  return async appId => {
    const { responses, missing } = await gather({ index: readBarrier.appliedIndex, appId })
    const all = responses.map(({ value }) => value)
    const connected = peers.states().filter(({ isConnected }) => isConnected)
    return {
      reports: all.flatMap(({ reports }) => reports),
      warming: all.flatMap(({ warming }) => warming),
      silent: connected.map(({ id }) => id).filter(id => missing.includes(id)),
    }
  }
}
