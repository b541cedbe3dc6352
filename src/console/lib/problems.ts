/** Decides which functions need an operator. Pure. */

import { isTrouble, serviceName, worstFirst } from '../../model/services/state.ts'
import type { WireRankedFn } from '../../wire/history.ts'
import type { WireStatus } from '../../wire/operations/status.ts'
import type { WireService } from '../../wire/services.ts'
import { counted } from './format.ts'

type Warning = WireStatus['cluster']['warnings'][number]

const errorShareMin = 0.01
const behindMsMin = 10_000

/** The server calls a function failing for any error. One in a thousand calls is no alarm. */
export function problemOf(fn: WireRankedFn): string | undefined {
  if (fn.problem !== 'failing') return fn.problem ?? undefined
  const withdrawn = fn.withdrawn_errors
  const errors = fn.errors - withdrawn
  if (fn.queue_failures > withdrawn || errors >= (fn.calls - withdrawn) * errorShareMin)
    return 'failing'
  return queueProblemOf(fn)
}

function presentProblemOf(fn: WireRankedFn, services: readonly WireService[]): string | undefined {
  return fn.problem === 'failing' && serviceStateOf(fn, services)
    ? queueProblemOf(fn)
    : problemOf(fn)
}

function queueProblemOf(fn: WireRankedFn): string | undefined {
  return fn.queue_oldest_ms >= behindMsMin ? 'behind' : undefined
}

/** The visitors of a function that was stopped get errors, as its operator intends. */
export function withoutStopped(
  fns: readonly WireRankedFn[],
  services: readonly WireService[],
): WireRankedFn[] {
  const stopped = services.filter(({ type, state }) => type === 'web' && state === 'stopped')
  return fns.filter(fn => !stopped.some(one => one.fn_id === fn.fn_id))
}

/** A service that runs, but mostly responds with errors, must not be shown as up. */
export function servicesOf(
  status: Pick<WireStatus, 'services'> & { cluster: Pick<WireStatus['cluster'], 'warnings'> },
): WireService[] {
  const failing = status.cluster.warnings.filter(({ code }) => code === 'service-errors')
  return worstFirst(
    (status.services ?? []).map((one): WireService => {
      const warning = failing.find(({ subject }) => subject === one.function)
      if (!warning || one.type !== 'web' || !['up', 'sleeping'].includes(one.state)) return one
      const reason = 'it has responded to most of its recent requests with 5xx'
      return { ...one, state: 'unhealthy', reason, hint: warning.hint, since: '' }
    }),
  )
}

/** The state that the server has decided for a service. Earlier errors do not change it. */
export function serviceStateOf(
  fn: WireRankedFn,
  services: readonly WireService[],
): string | undefined {
  return services.find(one => one.fn_id === fn.fn_id && one.type === 'web')?.state
}

/** The state of a function, or the worst state among those of an app. */
export function stateOf(
  fns: readonly WireRankedFn[],
  services: readonly WireService[] = [],
): string {
  // The server sends the worst first.
  const [service] = services
  if (service && isTrouble(service)) return service.state
  const problems = fns.filter(fn => !serviceStateOf(fn, services)).map(problemOf)
  const worst = ['failing', 'behind', 'paused'].find(problem => problems.includes(problem))
  return worst ?? service?.state ?? (fns.some(fn => fn.calls > 0) ? 'active' : 'idle')
}

/** Neither another node nor a bucket has the data. fnd cannot know where a backup file is. */
export function hasOnlyLocalData(
  status: Pick<WireStatus, 'last_offsite_at'> & {
    cluster: Pick<WireStatus['cluster'], 'voters' | 'learners'>
  },
): boolean {
  const { voters, learners } = status.cluster
  return voters.length + learners.length === 1 && !status.last_offsite_at
}

const headlineStates = { failing: 'calls-failing', behind: 'queue-behind' }

function subjectOf([first, second, ...rest]: readonly string[]): string {
  if (second === undefined) return `${first} is`
  return `${first} and ${rest.length > 0 ? counted(rest.length + 1, 'other') : second} are`
}

export interface Headline {
  /** The state decides the colour, and replaces the title where there is little room. */
  readonly state: string
  readonly title: string
}

/** Names the worst thing that is known. `fns` is undefined while their figures are missing. */
export function headlineOf(
  { health, warnings }: { health: string; warnings: readonly Partial<Warning>[] },
  fns: readonly WireRankedFn[] | undefined,
  services: readonly WireService[] = [],
): Headline {
  if (health === 'no-quorum') return { state: health, title: 'The cluster has no quorum' }
  const [worst] = services
  if (worst && isTrouble(worst)) {
    const names = services.filter(({ state }) => state === worst.state).map(serviceName)
    return { state: `service-${worst.state}`, title: `${subjectOf(names)} ${worst.state}` }
  }
  const unchanged = warnings.flatMap(one => (one.code === 'rollout-failed' && one.subject) || [])
  if (unchanged.length > 0)
    return {
      state: 'change-failed',
      title: `${subjectOf(unchanged)} running as before a change that has failed`,
    }
  const started = withoutStopped(fns ?? [], services)
  const warned = counted(warnings.length, 'warning')
  for (const [problem, state] of Object.entries(headlineStates)) {
    const names = started
      .filter(fn => presentProblemOf(fn, services) === problem)
      .map(fn => fn.function)
    if (names.length === 0) continue
    const rest = warnings.length > 0 ? `, and the cluster has ${warned}` : ''
    return { state, title: `${subjectOf(names)} ${problem}${rest}` }
  }
  const title = `The cluster works, with ${warned}`
  if (health !== 'healthy') return { state: health, title }
  // The server leaves an app's trouble out of the health, so that scripts can upgrade the nodes.
  if (warnings.length > 0) return { state: 'warning', title }
  if (fns === undefined) return { state: 'unknown', title: 'The nodes are up' }
  const failed = fns.reduce((sum, fn) => sum + fn.queue_failed, 0)
  if (failed > 0)
    return { state: 'failed-calls', title: `The queue holds ${counted(failed, 'failed call')}` }
  const erred = started.find(fn => fn.errors > 0 && problemOf(fn) === 'failing')
  if (erred !== undefined) {
    const figure = `${erred.function} had ${counted(erred.errors, 'error')} in 15 minutes`
    return { state: health, title: `The cluster is healthy; ${figure}` }
  }
  return { state: health, title: 'The cluster is healthy, and nothing is failing' }
}
