/** Runs the trial start of code on a node whose runtime fits it. */

import { FndError, isErrorCode } from '../base/errors.ts'
import * as is from '../base/shape.ts'
import type { FnSpec } from '../exec/driver.ts'
import { fitsNode, noNodeError } from '../exec/host/host-node.ts'
import { asServiceError } from '../exec/instances/service-error.ts'
import { postponeTrial, type Trial, type TryStart } from '../exec/instances/trial.ts'
import type { ExecParts } from '../exec/parts.ts'
import { containerRuntime, imageServiceOf } from '../model/images/service.ts'
import { asksForNode } from '../model/manifests/on-node.ts'
import { appShape, type Fn } from '../model/objects.ts'
import { isStartFailure } from '../model/services/start-failure.ts'
import { isPlannedFn } from '../store/state/kinds/secrets/secrets.ts'
import { shareDaemons } from './image-nodes.ts'
import { inBody, inHead, nothing } from './link/formats.ts'
import { PeerMethod } from './link/peer-method.ts'
import type { ClusterParts } from './parts.ts'

export interface Trials {
  readonly tryStart: TryStart
  /**
   * The connected nodes that have the function's Node or daemon, this one first; undefined if it
   * needs neither. Rejects if no node has its Node.
   */
  nodesFor(spec: FnSpec): Promise<readonly number[] | undefined>
  /** The version of Node on each connected node; undefined for one without. */
  nodeVersions(): Promise<(string | undefined)[]>
}

/** Nodes of earlier releases know `servesHttp` as `isApp`, so that name stays between nodes. */
type PeerTrial = Omit<Trial, 'servesHttp'> & { readonly isApp: boolean }

const isTrial = is.objectOf<PeerTrial>({
  isApp: is.boolean,
  takesOnlyEvents: is.optional(is.boolean),
  status: is.optional(is.number),
  runtime: is.optional(is.text),
  portChoice: is.optional(is.object({ port: is.count, others: is.array(is.count) })),
  skipped: is.optional(is.text),
  isPostponed: is.optional(is.boolean),
})

/** A failure is a response, because an error between nodes has only a code and a detail. */
const isOutcome = is.union(
  is.object({ trial: isTrial }),
  is.object({ code: isErrorCode, detail: is.text, failure: isStartFailure }),
)
type Outcome = is.Infer<typeof isOutcome>

const trialMethod = new PeerMethod('fn.trial', {
  request: inBody(
    is.object({
      app: is.object(appShape),
      fn: isPlannedFn,
      hosts: is.optional(is.array(is.text)),
      siblings: is.optional(is.array(is.text)),
      isCompared: is.optional(is.boolean),
    }),
  ),
  response: inHead(isOutcome),
  // The longest start timeout, and time to fetch the bundle.
  timeoutMs: 900_000,
})

const nodeVersionMethod = new PeerMethod('node.version', {
  request: nothing({}),
  response: inHead(is.nullable(is.text)),
  timeoutMs: 15_000,
})

export function openTrials(
  cluster: ClusterParts,
  exec: ExecParts & { readonly tryStart: TryStart },
): Trials {
  const { nodeId: selfId, replicator } = cluster
  const { nodeVersions, nodesWithNode } = shareNodeVersions(cluster, exec)
  const nodesWithDaemon = shareDaemons(cluster, exec)
  const nodesFor: Trials['nodesFor'] = async ({ nodeRange, architecture }) => {
    if (architecture !== undefined) return nodesWithDaemon(architecture)
    return nodeRange === undefined ? undefined : nodesWithNode(nodeRange)
  }
  const tryAt = shareTrials(cluster, exec)
  const tryFunctionImage: TryStart = async (app, fn) => {
    const [node = selfId] = (await nodesFor(exec.specs.of({ app, fn }))) ?? []
    if (node === selfId) return exec.tryStart(app, fn)
    const outcome = await tryAt(node, app, fn)
    if ('trial' in outcome) return trialOf(outcome)
    throw new FndError(outcome.code, { detail: outcome.detail })
  }
  const manifestOf = async (fn: Fn) => {
    const hash = /^bundle:(.*)/.exec(fn.image)?.[1]
    return hash === undefined ? imageServiceOf(fn) : (await replicator.ensure(hash)).manifest
  }
  const tryStart: TryStart = async (app, fn, hosts, siblings, isCompared) => {
    const manifest = await manifestOf(fn)
    if (manifest?.kind === 'static') return { servesHttp: true }
    if (manifest === undefined) return tryFunctionImage(app, fn)
    const spec = exec.specs.of({ app, fn })
    const [node = selfId] = (await nodesFor(spec)) ?? []
    const start = () => tryAt(node, app, fn, hosts, siblings, isCompared).then(trialOf)
    if (manifest.kind !== 'service')
      return node === selfId ? exec.tryStart(app, fn, hosts, siblings, isCompared) : start()
    if (manifest.processes.web === undefined) return { servesHttp: false }
    return postponeTrial(spec) ?? withRuntime(fn, start())
  }
  return { tryStart, nodesFor, nodeVersions }
}

/** Names the runtime in the result or the failure of a web service's start. */
export async function withRuntime<T extends Trial | undefined>(
  fn: Fn,
  start: Promise<T>,
): Promise<T> {
  const ofBundle = asksForNode(fn) ? 'node' : 'embedded'
  const runtime = imageServiceOf(fn) === undefined ? ofBundle : containerRuntime
  try {
    const trial = await start
    return trial && { ...trial, runtime }
  } catch (error) {
    if (!(error instanceof FndError)) throw error
    const { code, detail, failure } = error
    if (failure === undefined) throw asServiceError(error)
    throw asServiceError(new FndError(code, { detail, failure: { ...failure, runtime } }))
  }
}

/** Tells other nodes this one's version of Node, and returns the functions that ask for theirs. */
function shareNodeVersions(cluster: ClusterParts, exec: ExecParts) {
  const ownVersion = async () => (await exec.driver.hostNode.find())?.version ?? null
  const gatherVersions = nodeVersionMethod.share(cluster, ownVersion)
  const versions = async () =>
    (await gatherVersions()).responses.map(({ node, value }) => ({
      node,
      value: value ?? undefined,
    }))
  const nodeVersions = async () => (await versions()).map(({ value }) => value)
  const nodesWithNode = async (range: string | undefined) => {
    const all = await versions()
    const fitting = all.filter(({ value }) => fitsNode(value, range)).map(({ node }) => node)
    if (fitting.length > 0) return fitting
    const found = all.map(({ value }) => value)
    throw noNodeError(range, found, 'The code cannot run on Node')
  }
  return { nodeVersions, nodesWithNode }
}

/** Serves the trial starts of other nodes, and returns a function that runs one on any node. */
function shareTrials(
  { nodeId: selfId, peers, handlers }: ClusterParts,
  exec: Pick<ExecParts, 'specs'> & { readonly tryStart: TryStart },
): (node: number, ...args: Parameters<TryStart>) => Promise<Outcome> {
  const tryHere = async (...args: Parameters<TryStart>): Promise<Outcome> => {
    try {
      const { servesHttp, ...rest } = await exec.tryStart(...args)
      return { trial: { isApp: servesHttp, ...rest } }
    } catch (error) {
      if (!(error instanceof FndError)) throw error
      const [app, fn] = args
      if (error.failure === undefined)
        throw exec.specs.isService({ app, fn }) ? asServiceError(error) : error
      return { code: error.code, detail: error.detail ?? '', failure: error.failure }
    }
  }
  const tryAt = async (
    node: number,
    ...[app, fn, hosts, siblings, isCompared]: Parameters<TryStart>
  ) => {
    if (node === selfId) return tryHere(app, fn, hosts, siblings, isCompared)
    return trialMethod.call(peers, node, { app, fn, hosts, siblings, isCompared })
  }
  handlers.register({
    calls: trialMethod.serve(({ app, fn, hosts, siblings, isCompared }) =>
      tryHere(app, fn, hosts, siblings, isCompared),
    ),
  })
  return tryAt
}

function trialOf(outcome: Outcome): Trial {
  if (!('trial' in outcome)) throw new FndError(outcome.code, outcome)
  const { isApp, ...rest } = outcome.trial
  return { servesHttp: isApp, ...rest }
}
