import { broadcast } from '../cluster/broadcast.ts'
import type { PeerHandlerRegistry } from '../cluster/link/handlers.ts'
import type { ClusterParts } from '../cluster/parts.ts'
import type { Gathered } from './coordinator.ts'
import type { KeptInstances } from './kept.ts'
import type { StandbyReport, Standbys } from './standbys.ts'

interface OwnReport {
  readonly reports: readonly StandbyReport[]
  /** The functions whose kept instances are starting there. */
  readonly warming: readonly { readonly node: number; readonly fnId: string }[]
}

/** With `appId` the result has only that app, but also what its instances have printed. */
export type GatherReports = (appId?: string) => Promise<Gathered & OwnReport>

const method = 'rollouts.report'

export function serveReports(deps: {
  readonly cluster: ClusterParts
  readonly handlers: PeerHandlerRegistry
  readonly standbys: Standbys
  readonly kept: KeptInstances
}): GatherReports {
  const { store, peers, readBarrier } = deps.cluster
  const node = store.identity.nodeId
  const ownReport = (appId: string | undefined): OwnReport => {
    const all = deps.standbys.advance()
    if (appId === undefined) return { reports: all.map(({ output, ...one }) => one), warming: [] }
    return {
      reports: all.filter(({ fnId }) => store.routes.fnById(fnId)?.app.id === appId),
      warming: deps.kept.warming(appId).map(({ fn }) => ({ node, fnId: fn.id })),
    }
  }
  deps.handlers.register({
    calls: {
      async [method]({ head }) {
        const { index, appId } = Object(head)
        await readBarrier.atLeast(Number(index))
        return { head: {}, body: Buffer.from(JSON.stringify(ownReport(appId))) }
      },
    },
  })
  return async appId => {
    const head = { index: readBarrier.appliedIndex, appId }
    const { responses, missing } = await broadcast(
      peers,
      { method, head },
      ({ body }): OwnReport => JSON.parse(Buffer.from(body).toString()),
    )
    const all = [ownReport(appId), ...responses.map(({ value }) => value)]
    const connected = peers.states().filter(({ isConnected }) => isConnected)
    return {
      reports: all.flatMap(({ reports }) => reports),
      warming: all.flatMap(({ warming }) => warming),
      silent: connected.map(({ id }) => id).filter(id => missing.includes(id)),
    }
  }
}
