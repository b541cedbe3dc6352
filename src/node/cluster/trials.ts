/** Runs the trial start of a web service on a node whose runtime fits it. */

import { type ErrorCode, FndError, type StartFailure } from '../../base/errors.ts'
import { broadcast } from '../../cluster/broadcast.ts'
import type { PeerHandlerRegistry } from '../../cluster/link/handlers.ts'
import { fitsNode, noNodeError } from '../../exec/host-node.ts'
import type { Trial, TryStart } from '../../exec/trial.ts'
import { functionSettings, readSettings } from '../../model/function-settings.ts'
import type { ExecNode } from '../exec.ts'
import type { ClusterNode } from './cluster.ts'

export interface Trials {
  readonly tryStart: TryStart
  /** The connected nodes whose Node fits `range`, this one first. Rejects if there is none. */
  nodesWithNode(range: string | undefined): Promise<readonly number[]>
}

/** A failure is a response, because an error between nodes has only a code and a detail. */
type Outcome = { trial: Trial } | { code: ErrorCode; detail: string; failure: StartFailure }

/** The longest start timeout, and time to fetch the bundle. */
const trialMsMax = 900_000

export function openTrials(
  { store, peers, replicator }: ClusterNode,
  handlers: PeerHandlerRegistry,
  exec: ExecNode,
): Trials {
  const selfId = store.identity.nodeId
  const ownVersion = async () => (await exec.driver.hostNode.find())?.version
  const versions = async () => {
    const [own, { responses }] = await Promise.all([
      ownVersion(),
      broadcast(peers, { method: 'node.version', head: {}, timeoutMs: 15_000 }, ({ head }) =>
        typeof head === 'string' ? head : undefined,
      ),
    ])
    return [{ node: selfId, value: own }, ...responses]
  }
  const nodesWithNode = async (range: string | undefined) => {
    const all = await versions()
    const fitting = all.filter(({ value }) => fitsNode(value, range)).map(({ node }) => node)
    if (fitting.length > 0) return fitting
    throw noNodeError(
      range,
      all.map(({ value }) => value),
    )
  }
  const tryHere = async (...args: Parameters<TryStart>): Promise<Outcome> => {
    try {
      return { trial: await exec.tryStart(...args) }
    } catch (error) {
      if (!(error instanceof FndError) || error.failure === undefined) throw error
      return { code: error.code, detail: error.detail ?? '', failure: error.failure }
    }
  }
  const tryAt = async (node: number, ...[app, fn, hosts]: Parameters<TryStart>) => {
    if (node === selfId) return tryHere(app, fn, hosts)
    const options = { body: Buffer.from(JSON.stringify({ app, fn, hosts })), timeoutMs: trialMsMax }
    return (await peers.call(node, 'fn.trial', {}, options)).head as Outcome
  }
  handlers.register({
    calls: {
      'node.version': async () => ({ head: (await ownVersion()) ?? null }),
      'fn.trial': async (_, body) => {
        const { app, fn, hosts } = JSON.parse(Buffer.from(body).toString())
        return { head: await tryHere(app, fn, hosts) }
      },
    },
  })

  const tryStart: TryStart = async (app, fn, hosts) => {
    const hash = /^bundle:(.*)/.exec(fn.image)?.[1]
    const manifest = hash === undefined ? undefined : (await replicator.ensure(hash)).manifest
    if (manifest?.kind !== 'service') return exec.tryStart(app, fn, hosts)
    const { runtime = 'embedded' } = readSettings(functionSettings.service, fn.annotations)
    const range = manifest.engines?.node
    const [node = selfId] = runtime === 'node' ? await nodesWithNode(range) : []
    if (manifest.processes.web === undefined) return { isApp: false }
    const outcome = await tryAt(node, app, fn, hosts)
    const isBad = 'failure' in outcome || (outcome.trial.status ?? 0) >= 500
    const others = isBad && runtime === 'embedded' ? await versions() : []
    const version = others.find(({ value }) => fitsNode(value, range))?.value
    const facts = { runtime, ...(version !== undefined && { node: version }) }
    if ('trial' in outcome) return { ...outcome.trial, ...facts }
    const { code, detail, failure } = outcome
    throw new FndError(code, { detail, failure: { ...failure, ...facts } })
  }
  return { tryStart, nodesWithNode }
}
