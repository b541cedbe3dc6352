/** Decides which published ports a node opens, and where each leads. Pure. */
import { publishedPortsOf, sendsProxyHeader } from '../../model/network/published-ports.ts'
import {
  labelOf,
  overlaps,
  type PublishedPort,
  published,
} from '../../model/settings/sections/published.ts'
import { readSettings } from '../../model/settings/setting.ts'
import type { FnRoute } from '../../store/state/state.ts'

export interface PlannedPort extends PublishedPort {
  /** Identifies the listener, and stays the same for as long as the service keeps it. */
  readonly key: string
  readonly appId: string
  readonly appName: string
  readonly fnId: string
  readonly fnName: string
  readonly hasProxyHeader: boolean
  readonly idleTimeoutMs: number
  /** The service that has the port, if two changes at the same moment have both claimed it. */
  readonly lostTo: string | undefined
}

/** All nodes must pass the routes in the same order, because the first claim of a port wins. */
export function planPorts(routes: readonly FnRoute[]): PlannedPort[] {
  const byNumber = new Map<number, PlannedPort[]>()
  for (const port of routes.flatMap(portsOf)) {
    const others = byNumber.get(port.port) ?? []
    const owner = others.find(one => one.lostTo === undefined && overlaps(one, port))
    const lostTo = owner && `${owner.appName}/${owner.fnName}`
    byNumber.set(port.port, [...others, { ...port, lostTo }])
  }
  return [...byNumber.values()].flat()
}

function portsOf({ app, fn, rollout }: FnRoute): Omit<PlannedPort, 'lostTo'>[] {
  const { idleTimeoutS = published.idleTimeoutS.default } = readSettings(published, fn.annotations)
  const former = publishedPortsOf(rollout?.previous)
  return publishedPortsOf(fn).map(wanted => {
    // A port opens and closes at once, but leads to the old version for as long as that serves.
    const serving = former.find(one => labelOf(one) === labelOf(wanted))
    const { annotations } = (serving && rollout?.previous) ?? fn
    const port = serving ?? wanted
    return {
      ...port,
      key: `${fn.id} ${labelOf(port)}`,
      appId: app.id,
      appName: app.name,
      fnId: fn.id,
      fnName: fn.name,
      hasProxyHeader: sendsProxyHeader(annotations, port),
      idleTimeoutMs: idleTimeoutS * 1000,
    }
  })
}
