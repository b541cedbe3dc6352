/**
 * Chooses the runtime of each new web service whose commands need Node, and keeps that of others.
 * The choice becomes the service's setting, so nothing else depends on which nodes have Node later.
 */

import { fitsNode, missingNodeText } from '../../exec/host/host-node.ts'
import { oldestNode } from '../../model/manifests/on-node.ts'
import type { Fn } from '../../model/objects.ts'
import { needsNodeMarker, runtimeSetting } from '../../model/services/runtime.ts'
import { type Notice, notice } from '../../model/warnings/notices.ts'
import type { ProjectFn, ProjectInput } from '../../wire/deploys.ts'
import type { AdminDeps } from '../admin.ts'
import { manifestOf, serviceOf } from '../objects/deployed-hosts.ts'
import { type EnvironmentDeps, fetchBundles } from '../objects/environment.ts'
import type { Facts } from '../rules/rule.ts'

export type RuntimeDeps = Pick<AdminDeps, 'state'> & EnvironmentDeps & Pick<Facts, 'nodeVersions'>

interface RuntimeChoice {
  readonly runtime: 'node' | 'embedded'
  /** Continues "the service runs on". */
  readonly description: string
}

/**
 * `versions` has the version of Node on each node. All must fit, because the service could not run
 * on the others, and would have fewer nodes to fail over to. Pure.
 */
export function chooseRuntime(
  engines: string | undefined,
  versions: (string | undefined)[],
): RuntimeChoice {
  const range = engines ?? oldestNode
  const unfit = versions.filter(version => !fitsNode(version, range))
  if (unfit.length === 0)
    return { runtime: 'node', description: `Node ${[...new Set(versions)].join(' and ')}` }
  const reason =
    unfit.length === versions.length
      ? `${missingNodeText(range, versions)}; to switch, install that and pass --runtime node`
      : `not every node has Node ${range}; to run it on those that do, pass --runtime node`
  return { runtime: 'embedded', description: `the embedded runtime, because ${reason}` }
}

/** Adds the runtimes that the request leaves to the server. Each new choice has a notice. */
export async function withRuntimes(
  deps: RuntimeDeps,
  input: ProjectInput,
  findStored: (name: string) => Fn | undefined,
): Promise<[ProjectInput, Notice[]]> {
  const notices: Notice[] = []
  let versions: (string | undefined)[] | undefined
  const settingsOf = async (fn: ProjectFn): Promise<Record<string, unknown>> => {
    if (fn.annotations?.[runtimeSetting]) return {}
    const old = findStored(fn.name)
    const stored = old?.annotations[runtimeSetting]
    const code = { image: fn.image ?? old?.image ?? '', annotations: {} }
    if (old && (stored !== undefined || fn.try_node)) await fetchBundles(deps, [old])
    if (old && isDirectoryService(deps, old)) return keptSettings(deps, stored, code, fn)
    if (!fn.try_node || (stored !== undefined && !input.prune)) return {}
    versions ??= await deps.nodeVersions()
    const { runtime, description } = chooseRuntime(serviceOf(deps, code)?.engines?.node, versions)
    const subject = input.is_single ? 'the service' : `service ${fn.name}`
    notices.push(notice('runtime-chosen', `${subject} runs on ${description}`))
    const needsMarker = runtime === 'node' && deps.state.clusterVersion() < 13
    return { [runtimeSetting]: runtime, ...(needsMarker && { [needsNodeMarker]: true }) }
  }
  const functions: ProjectFn[] = []
  for (const fn of input.functions) {
    const settings = await settingsOf(fn)
    const isSame = Object.keys(settings).length === 0
    functions.push(isSame ? fn : { ...fn, annotations: { ...fn.annotations, ...settings } })
  }
  return [{ ...input, functions }, notices]
}

function isDirectoryService(deps: EnvironmentDeps, { image }: Fn): boolean {
  return serviceOf(deps, { image, annotations: {} }) !== undefined
}

/**
 * States a service's setting again, so that `prune` keeps it. Other kinds of code do not inherit
 * it, because a function's default is the embedded runtime.
 */
function keptSettings(
  deps: EnvironmentDeps,
  stored: string | undefined,
  code: Pick<Fn, 'image' | 'annotations'>,
  { annotations = {} }: ProjectFn,
): Record<string, unknown> {
  // An empty value resets the setting.
  if (stored === undefined || annotations[runtimeSetting] === '') return {}
  // A dry run uploads no code, so its bundle is taken to be of the stored kind.
  const kind = code.image.startsWith('bundle:') && (manifestOf(deps, code)?.kind ?? 'service')
  return { [runtimeSetting]: kind === 'service' ? JSON.parse(stored) : '' }
}
