/** A published port belongs to one service, and every node must be able to open it. */

import { FndError } from '../../base/errors.ts'
import { firstPrivatePort } from '../../model/network/private-ports.ts'
import {
  databaseWarningOf,
  isOnlyLocal,
  localAdviceOf,
  portsNeedingSource,
  publishedPortsOf,
  sendsProxyHeader,
  sourceAdvice,
} from '../../model/network/published-ports.ts'
import type { Fn } from '../../model/objects.ts'
import { databasePorts, mailPorts } from '../../model/services/known-ports.ts'
import { roleOf } from '../../model/services/order.ts'
import { labelOf, overlaps, type PublishedPort } from '../../model/settings/sections/published.ts'
import { isPrivate, requiresInvokeKey } from '../../model/settings/settings.ts'
import { notice } from '../../model/warnings/notices.ts'
import type { PortSurvey } from '../../ports/published/survey.ts'
import type { FnRoute } from '../../store/state/state.ts'
import type { FnState, Transition } from '../../store/state/transition.ts'
import type { AdminRequest } from '../access/admin-request.ts'
import { manifestOf } from '../objects/deployed-hosts.ts'
import { type Facts, forWrittenFns, isWritten, type Rule } from './rule.ts'

export interface PortFacts {
  readonly routes: { all(): Iterable<FnRoute> }
  readonly survey?: PortSurvey | undefined
}

/** Refuses `publish` for what cannot listen on a port, and warns of what it opens. */
export const publishableService: Rule = forWrittenFns(({ before, after }, facts) => {
  if (publishedPortsOf(after.wanted).length === 0) return []
  const reason = whyNotPublishable(facts, after.wanted)
  if (reason !== undefined)
    throw new FndError('invalid-field', { field: 'annotations', message: reason })
  const known = before === undefined ? [] : warningsOf(before)
  return warningsOf(after)
    .filter(text => !known.includes(text))
    .map(text => notice('port-published', `warning: ${text}`))
})

function whyNotPublishable(facts: Facts, fn: Fn): string | undefined {
  const ports = publishedPortsOf(fn)
  const manifest = manifestOf(facts, fn)
  const isBundle = fn.image.startsWith('bundle:')
  const reserved = ports.find(one => one.protocol === 'tcp' && one.port >= firstPrivatePort)
  if (reserved !== undefined)
    return `${fn.name} cannot publish port ${reserved.port}, because fnd uses the TCP ports from ${firstPrivatePort} on for private ports; choose a lower one`
  // The receiving node may not have the code yet.
  if (manifest === undefined && isBundle) return undefined
  if (
    manifest?.kind !== 'service' ||
    manifest.processes.web === undefined ||
    roleOf(fn) === 'run-once'
  )
    return `${fn.name} cannot publish ports, because it is not a service with a start command that keeps running; remove them with --publish ''`
  const udp = ports.find(one => one.protocol === 'udp')
  if (udp === undefined || !isBundle) return undefined
  return `${fn.name} cannot publish port ${labelOf(udp)}, because fnd carries UDP only to containers; deploy it as an image`
}

function warningsOf({ app, wanted: fn }: FnState): string[] {
  const needsToken = isPrivate(fn.annotations) || requiresInvokeKey(app.annotations)
  return publishedPortsOf(fn).flatMap(port => {
    if (isOnlyLocal(port)) return []
    const subject = `${fn.name} publishes port ${labelOf(port)}`
    const isTcp = port.protocol === 'tcp'
    const texts = [
      isTcp && databasePorts.includes(port.target) && databaseWarningOf(fn.name, port),
      needsToken &&
        `${subject}, where fnd asks for no token, although the service is private; ${localAdviceOf(port)}`,
      isTcp &&
        mailPorts.includes(port.target) &&
        !sendsProxyHeader(fn.annotations, port) &&
        `${subject}, and sees all clients at one address; a mail server that trusts that address relays mail for anyone, and a ban of it stops all mail, so set --proxy-protocol ${port.target}`,
    ]
    return texts.filter(text => text !== false)
  })
}

/**
 * Unlike other rules it looks at all apps, and asks the nodes. Rejects with `FndError`. A rollback
 * is refused too, because its port may have gone to another service meanwhile.
 */
export async function checkPortClaims(
  all: readonly Transition[],
  { routes, survey }: PortFacts,
  author: Pick<AdminRequest, 'sees'>,
): Promise<void> {
  if (survey !== undefined) await checkSources(all, survey)
  const claims = all
    .flatMap(({ fns }) => fns.filter(isWritten))
    .flatMap(({ before, after }) => {
      const held = publishedPortsOf(before?.fn).map(labelOf)
      const added = publishedPortsOf(after.wanted).filter(one => !held.includes(labelOf(one)))
      return added.map(port => ({ port, fn: after.wanted }))
    })
  if (claims.length === 0) return
  const stored = [...routes.all()]
  const changedIds = new Set(all.map(({ before }) => before?.app.id))
  const resulting = [
    ...stored.filter(({ app }) => !changedIds.has(app.id)),
    ...all.flatMap(({ after }) => [...(after?.fns.values() ?? [])]),
  ].flatMap(({ app, fn }) => publishedPortsOf(fn).map(port => ({ app, fn, port })))
  for (const { port, fn } of claims) {
    const owner = resulting.find(one => one.fn.id !== fn.id && overlaps(one.port, port))
    if (owner === undefined) continue
    const name = author.sees(owner.app.name) ? `${owner.app.name}/${owner.fn.name}` : 'another app'
    throw taken(fn, port, `${name} publishes it; choose another port, or first remove it there`)
  }
  // The nodes themselves have the ports that only change their owner or their address.
  const open = stored.flatMap(({ fn }) => publishedPortsOf(fn))
  const fresh = claims.filter(({ port }) => !open.some(one => overlaps(one, port)))
  if (survey !== undefined && fresh.length > 0) await checkNodes(fresh, survey)
}

/** Refuses to open a process to other machines if it could take them for its own machine. */
async function checkSources(all: readonly Transition[], survey: PortSurvey): Promise<void> {
  const [opened] = all
    .flatMap(({ fns }) => fns.filter(isWritten))
    .flatMap(({ before, after: { wanted: fn } }) => {
      const held = portsNeedingSource(before?.fn).map(labelOf)
      const added = portsNeedingSource(fn).filter(port => !held.includes(labelOf(port)))
      return added.map(port => ({ port, fn }))
    })
  if (opened === undefined) return
  const node = (await survey([])).nodes.find(one => one.whyNoSource !== undefined)
  if (node === undefined) return
  const problem = `on node ${node.nodeName} it would take every client for a local one, because ${node.whyNoSource}`
  throw taken(opened.fn, opened.port, `${problem}; ${sourceAdvice}`)
}

async function checkNodes(
  claims: readonly { readonly port: PublishedPort; readonly fn: Fn }[],
  survey: PortSurvey,
): Promise<void> {
  const { nodes, isComplete } = await survey(claims.map(({ port }) => port))
  for (const [at, { port, fn }] of claims.entries()) {
    const reason = nodes.map(({ ports }) => ports[at]?.reason).find(Boolean)
    const names = nodes.filter(({ ports }) => ports[at]?.reason === reason).map(one => one.nodeName)
    const where = `${names.length === 1 ? 'node' : 'nodes'} ${names.join(', ')}`
    if (reason !== undefined) throw taken(fn, port, `${reason} on ${where}; choose another port`)
    if (isComplete && !nodes.some(({ ports }) => ports[at]?.hasAddress))
      throw taken(fn, port, 'no node has that address; leave it out to listen on all addresses')
  }
}

function taken(fn: Fn, port: PublishedPort, reason: string): FndError {
  const message = `${fn.name} cannot publish port ${labelOf(port)}: ${reason}`
  return new FndError('published-port-taken', { message })
}
