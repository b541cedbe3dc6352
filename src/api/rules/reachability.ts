/** Warns if a node cannot isolate an app, or if the name of a service does not lead to it. */

import { appNetworkOf } from '../../model/network/app-network.ts'
import { describeGaps } from '../../model/network/firewall-gaps.ts'
import { hasPrivatePorts, opensAnyPort, tcpPortsOf } from '../../model/network/private-ports.ts'
import type { App, Fn } from '../../model/objects.ts'
import { canBePrimary } from '../../model/services/group-names.ts'
import { serviceNameOf } from '../../model/services/names.ts'
import { replicaGroupOf } from '../../model/services/replica-groups.ts'
import { isStopped } from '../../model/services/stopped.ts'
import { restoringSetting } from '../../model/settings/settings.ts'
import { type Notice, notice } from '../../model/warnings/notices.ts'
import type { NetworkSurvey, NodeNetwork } from '../../network/survey.ts'
import type { AppState, Transition } from '../../store/state/transition.ts'
import { serviceOf } from '../objects/deployed-hosts.ts'
import { type Facts, isWritten } from './rule.ts'

/** A change of an app's config or secrets does not repeat the warnings. */
export async function reviewNetwork(
  { before, after, fns }: Transition,
  facts: Facts,
  survey: NetworkSurvey,
): Promise<Notice[]> {
  const isIsolated = (state: AppState | undefined) => state && appNetworkOf(state.app).isIsolated
  const written = fns.filter(isWritten).map(change => change.after.wanted)
  // A restore creates its app first, and then writes the settings that the backup has.
  const isRestored = after !== undefined && restoringSetting in after.app.annotations
  const isAsked =
    before !== undefined && !isRestored && !isIsolated(before) && isIsolated(after) === true
  const isRelevant = written.length > 0 || isAsked
  return after && isRelevant ? networkNotices(after, written, facts, survey, isAsked) : []
}

/**
 * The warnings are about the whole app, and the other notices about the `written` functions.
 * Every new app is isolated, so that is worth a warning only if it `isAsked` for, or closes a port.
 */
export async function networkNotices(
  { app, fns }: AppState,
  written: readonly Fn[],
  facts: Facts,
  survey: NetworkSurvey,
  isAsked = false,
): Promise<Notice[]> {
  const { isIsolated } = appNetworkOf(app)
  const needsIsolation =
    isIsolated && (isAsked || fns.values().some(({ wanted }) => hasPrivatePorts(wanted)))
  const named = (fn: Fn) => {
    const name =
      serviceOf(facts, fn)?.processes.web === undefined ? undefined : serviceNameOf(fn.name)
    return name === undefined ? [] : { name, fn }
  }
  const services = written.flatMap(named)
  const names = services.map(({ name }) => name)
  if (!needsIsolation && names.length === 0) return []
  const usesAnyPort = fns.values().some(({ wanted }) => opensAnyPort(wanted))
  const nodes = await survey({ names, usesAnyPort })
  return [
    ...(needsIsolation ? isolationWarnings(app, nodes) : []),
    ...(usesAnyPort ? anyPortWarnings(app, nodes) : []),
    ...names.flatMap(name => clashNotices(app, name, nodes)),
    ...services.flatMap(one => portNotices(app, one, nodes)),
  ]
}

function isolationWarnings(app: App, nodes: readonly NodeNetwork[]): Notice[] {
  return [...Map.groupBy(nodes, ({ gaps }) => describeGaps(gaps))].flatMap(([text, alike]) =>
    text === undefined
      ? []
      : notice(
          'isolation-unavailable',
          `warning: ${app.name} cannot be isolated on ${listOf(alike)}: ${text}`,
        ),
  )
}

function anyPortWarnings(app: App, nodes: readonly NodeNetwork[]): Notice[] {
  const reasonOf = ({ gaps, whyNoAnyPort }: NodeNetwork) =>
    gaps.node ?? gaps.names ?? gaps.containers ?? whyNoAnyPort
  return [...Map.groupBy(nodes, reasonOf)].flatMap(([reason, alike]) => {
    const message = `warning: the services of ${app.name} cannot reach each other by name and port on ${listOf(alike)}: ${reason}`
    return reason === undefined ? [] : notice('service-name-unresolved', message)
  })
}

function clashNotices(app: App, name: string, nodes: readonly NodeNetwork[]): Notice[] {
  const clashing = nodes.filter(({ taken }) => taken.includes(name))
  if (clashing.length === 0) return []
  const clash = `the name ${name} already resolves to another host on ${listOf(clashing)}`
  return [notice('service-name-clash', `${clash}; within ${app.name}, it means the service`)]
}

function portNotices(
  app: App,
  { name, fn }: { name: string; fn: Fn },
  nodes: readonly NodeNetwork[],
): Notice[] {
  const host = canBePrimary(fn) ? replicaGroupOf(fn.annotations) : name
  const addresses = tcpPortsOf(fn).map(port => `${host}:${port}`)
  if (addresses.length === 0 || isStopped(fn)) return []
  const unresolved = (where: string) =>
    notice(
      'service-name-unresolved',
      `the name ${name} does not resolve ${where}; fnd doctor there says why`,
    )
  const without = nodes.filter(({ gaps }) => (gaps.node ?? gaps.names) !== undefined)
  if (without.length > 0) return [unresolved(`on ${listOf(without)}`)]
  const partly = nodes.filter(({ gaps }) => gaps.containers !== undefined)
  return [
    notice('service-address', `within ${app.name}, connect to ${addresses.join(' and ')}`),
    ...(partly.length > 0 ? [unresolved(`in containers on ${listOf(partly)}`)] : []),
  ]
}

function listOf(nodes: readonly NodeNetwork[]): string {
  return `${nodes.length === 1 ? 'node' : 'nodes'} ${nodes.map(one => one.nodeName).join(', ')}`
}
