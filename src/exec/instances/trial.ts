/** Starts code once before anything depends on it, so that a deploy can report its errors. */

import { FndError } from '../../base/errors.ts'
import type { App, Fn } from '../../model/objects.ts'
import type { FnSpec, PortChoice } from '../driver.ts'
import type { NodeMemory } from '../memory/node-memory.ts'
import { policyOf } from '../policy.ts'
import type { Starter, StartRequest } from '../start/starter.ts'
import type { KeptTrials } from './kept-trials.ts'

export interface TrialDeps {
  readonly memory: Pick<NodeMemory, 'reserve'>
  readonly starter: Starter
  readonly newId: () => string
  readonly kept: Pick<KeptTrials, 'keep'>
}

/** What a trial start reveals about the code. */
export interface Trial {
  /**
   * The code is an HTTP server with routes of its own, and so should get all requests below its
   * URL. False for a function's handler, and for a service that speaks no HTTP.
   */
  readonly servesHttp: boolean
  /** The code is a Worker that has handlers for schedules or queues, but no `fetch`. */
  readonly takesOnlyEvents?: boolean | undefined
  /** For a web service: the status of its response, and its runtime. */
  readonly status?: number | undefined
  readonly runtime?: string
  readonly portChoice?: PortChoice | undefined
  /** Why a web service was not tried. */
  readonly skipped?: string
  /** The service holds state, so its deploy checks the real start instead. */
  readonly isPostponed?: boolean
}

export const postponedTrial: Trial = {
  servesHttp: true,
  skipped: 'a service with a volume or a private port is started only for real',
  isPostponed: true,
}

/**
 * Skips the trial of a service that holds state: what its start writes cannot be undone, and a
 * second copy may disturb the first. Undefined for any other spec.
 */
export function postponeTrial(spec: FnSpec): Trial | undefined {
  if (policyOf(spec, 'trial').trial !== 'none') return undefined
  const { tcpPorts, opensAnyPort } = spec.service ?? {}
  return { ...postponedTrial, servesHttp: tcpPorts === undefined && !opensAnyPort }
}

/**
 * `hosts` replace the stored ones. `siblings` are the services that the same deploy will store,
 * whose names must resolve already. With `isCompared`, a 5xx that the serving version does not have
 * fails the start. Rejects with `FndError` when the code does not start.
 */
export type TryStart = (
  app: App,
  fn: Fn,
  hosts?: readonly string[],
  siblings?: readonly string[],
  isCompared?: boolean,
) => Promise<Trial>

type TrialRequest = Pick<StartRequest, 'spec' | 'hosts' | 'mount' | 'reservation' | 'isCompared'>

/** Rejects with `FndError` if the instance does not become ready. */
export async function tryStart(request: TrialRequest, deps: TrialDeps): Promise<Trial> {
  const { spec } = request
  if (!spec.isService) return startOnce(request, deps)
  // The service may still fit in place of its old version, or on another node.
  const skipped = { servesHttp: true, skipped: 'the node has no memory for another instance' }
  using reservation = deps.memory.reserve(spec, 'web')
  if (reservation === undefined) return skipped
  try {
    return await startOnce({ ...request, reservation }, deps)
  } catch (error) {
    if (error instanceof FndError && reservation.isRevoked) return skipped
    throw error
  }
}

async function startOnce(
  request: TrialRequest,
  { starter, newId, kept }: TrialDeps,
): Promise<Trial> {
  const { spec, reservation } = request
  const id = newId()
  const { signal } = new AbortController()
  const isProbe = !spec.isService && !spec.image.startsWith('bundle:')
  const instance = await starter.startInstance({
    ...request,
    purpose: 'trial',
    process: 'web',
    id,
    signal,
    isProbe,
  })
  if (isProbe) {
    // Only the attempt that finds out an image's mode has no network, and no call can use that.
    const isReusable = policyOf(spec, 'trial').trial === 'reusable' && spec.network !== 'none'
    await (isReusable ? kept.keep(spec, instance) : instance.stop(0))
    return { servesHttp: false }
  }
  reservation?.markReady()
  await instance.stop(0)
  return {
    servesHttp: instance.servesHttp === true,
    takesOnlyEvents: instance.takesOnlyEvents,
    status: instance.status,
    portChoice: instance.portChoice,
  }
}
