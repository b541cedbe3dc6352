/**
 * What fnd may do to a process, by what it holds and why it was started. This is the table of
 * docs/decisions/0037-stateful-services.md, and error paths ask it too. Pure.
 */
const purposes = ['instance', 'trial', 'worker', 'release', 'exec', 'schedule'] as const

/** Why a process is started. */
export type Purpose = (typeof purposes)[number]

/** The fields of a spec on which its policy depends. */
export interface PolicySubject {
  readonly isService?: boolean | undefined
  readonly holdsState?: boolean | undefined
}

export interface Policy {
  /**
   * How a deploy tries a new version. `reusable` is a start whose container may go on as an
   * instance, `on-copy` gets a copy of the volume, and with `none` the real start is checked.
   */
  readonly trial: 'reusable' | 'on-copy' | 'none'
  /** The process starts only when the servers of its app are ready. */
  readonly waitsForServers: boolean
  /** The start may wait for a volume that is briefly closed, because nothing would retry it. */
  readonly waitsForVolume: boolean
  /** When the output is stored. The output of `fnd exec` may hold secrets. */
  readonly log: 'always' | 'if-start-fails' | 'never'
  /** Other versions of the function may get a share of the calls. */
  readonly allowsCanaries: boolean
  readonly hasFixedHostName: boolean
  /** The process gets the limit of open files that database servers expect. */
  readonly needsManyFiles: boolean
  /** A replacement may start while the process still runs. */
  readonly mayOverlap: boolean
  /** The last instance gives way to no other start, on the node or within a quota. */
  readonly keepsLastInstance: boolean
  /** The process is the last to be ended when the node runs out of memory. */
  readonly isEndedLast: boolean
  readonly oomScore: number
  /**
   * The process gets its stop signal and its whole timeout, even after a failure, at a shutdown,
   * and while the Docker daemon does not respond. A kill would cost a database a recovery.
   */
  readonly alwaysStopsGracefully: boolean
  /** On a drained node the process stops at once, before its servers. Others stay until idle. */
  readonly leavesDrainedNode: boolean
  /** The container keeps running through a crash or an upgrade of fnd. */
  readonly outlivesFnd: boolean
}

/**
 * The order in which the kernel kills, if memory runs out between two of fnd's readings. A score is
 * in thousandths of the memory, which the OOM killer adds to a process's size. fnd itself has none.
 */
export const oomScores = { stateful: 100, instance: 500, killedFirst: 1000 } as const

const logExceptions: Partial<Record<Purpose, Policy['log']>> = {
  trial: 'if-start-fails',
  exec: 'never',
}

function decide(isService: boolean, holdsState: boolean, purpose: Purpose): Policy {
  const isLasting = purpose === 'instance' || purpose === 'worker'
  // The container of a function's trial may become an instance.
  const isInstance = purpose === 'instance' || (purpose === 'trial' && !isService)
  const isStatefulInstance = holdsState && isInstance
  const statefulTrial = isService ? 'none' : 'on-copy'
  const instanceScore = holdsState ? oomScores.stateful : oomScores.instance
  return {
    trial: holdsState ? statefulTrial : 'reusable',
    waitsForServers: isService && (isLasting || purpose === 'schedule'),
    waitsForVolume: purpose === 'exec',
    log: logExceptions[purpose] ?? 'always',
    allowsCanaries: !holdsState,
    hasFixedHostName: holdsState,
    needsManyFiles: holdsState,
    mayOverlap: !holdsState && purpose === 'instance',
    keepsLastInstance: isStatefulInstance,
    isEndedLast: isStatefulInstance,
    oomScore: isInstance ? instanceScore : oomScores.killedFirst,
    alwaysStopsGracefully: isService && holdsState && purpose !== 'trial',
    leavesDrainedNode: holdsState || purpose === 'worker',
    outlivesFnd: isService && isLasting,
  }
}

type Row = Readonly<Record<Purpose, Policy>>

function rowOf(isService: boolean, holdsState: boolean): Row {
  return Object.fromEntries(purposes.map(one => [one, decide(isService, holdsState, one)])) as Row
}

/** The pool asks on the call path, so the results are computed in advance. */
const table = {
  function: { disposable: rowOf(false, false), stateful: rowOf(false, true) },
  service: { disposable: rowOf(true, false), stateful: rowOf(true, true) },
} as const

/** The fields of a spec that may forbid a second instance. */
export interface OverlapSubject {
  readonly volume?: object | undefined
  readonly service?: { readonly updateOrder?: string } | undefined
}

/** Whether a new instance may start while one that fails its health check still serves. */
export function mayRunTwice({ volume, service }: OverlapSubject): boolean {
  return volume === undefined && service?.updateOrder !== 'stop-first'
}

/** Whether a start from `next` takes the container of an instance of `old`, once that stops. */
export function reusesContainerOf(next: ReuseSubject, old: ReuseSubject): boolean {
  return next.service?.keepsContainer === true && next.definition === old.definition
}

interface ReuseSubject {
  readonly definition?: string | undefined
  readonly service?: { readonly keepsContainer?: boolean } | undefined
}

export function policyOf({ isService, holdsState }: PolicySubject, purpose: Purpose): Policy {
  const rows = isService ? table.service : table.function
  return (holdsState ? rows.stateful : rows.disposable)[purpose]
}
