/** Decides which member of a replica group may stop next. Pure. */

import type { WireService } from '../../wire/services.ts'
import { homeWaitMs, rolloutMsMax } from '../decide.ts'

/**
 * - `new`: the member is ready, but has not stayed up for `provenAfterMs` yet.
 * - `crashing`: the member runs at the moment, but has exited several times.
 * - `absent`: its node is lost, or a drain has stopped it.
 * - `unknown`: the member may be healthy, but its node has not reported or its volume is busy.
 */
export type Condition =
  'up' | 'new' | 'crashing' | 'starting' | 'down' | 'absent' | 'stopped' | 'unknown'

export interface Member {
  readonly fnId: string
  /** `app/name` */
  readonly path: string
  readonly volume: string | undefined
  readonly home: number | undefined
  readonly condition: Condition
  /** A member that is down has a process if it only fails its health check. */
  readonly hasProcess: boolean
  /** Undefined without a primary check. */
  readonly isPrimary: boolean | undefined
  /** `begun`: the rollout has stopped the old version. A failed rollout does not count. */
  readonly rollout: 'waiting' | 'begun' | undefined
  readonly isMoving: boolean
}

export const provenAfterMs = 5000
/** A snapshot or an election can hide the primary for this long. */
const primaryWaitMs = 15_000

export function conditionOf(
  service: Pick<WireService, 'state' | 'running' | 'is_settled'>,
  ageMs: number,
  isAbsent: boolean,
): Condition {
  const { state, running, is_settled: isSettled } = service
  if (state === 'stopped' || state === 'stopping' || state === 'finished') return 'stopped'
  if (isAbsent) return 'absent'
  if (state === 'sleeping') return 'up'
  if (state === 'up') return isSettled && ageMs >= provenAfterMs ? 'up' : 'new'
  if (state === 'crashing' && running > 0) return 'crashing'
  if (state === 'unknown' || (state === 'starting' && running > 0)) return 'unknown'
  return isSettled ? 'down' : 'starting'
}

export function isRunning({ condition }: Member): boolean {
  return condition === 'up' || condition === 'new' || condition === 'crashing'
}

function mayBeRunning(member: Member): boolean {
  return isRunning(member) || member.condition === 'unknown'
}

/** A member already votes in its first seconds, and still does while its volume is busy. */
function isServing({ condition, hasProcess }: Member): boolean {
  return condition === 'up' || condition === 'new' || (condition === 'unknown' && hasProcess)
}

function isReturning({ condition }: Member): boolean {
  return condition === 'starting' || condition === 'new' || condition === 'unknown'
}

/**
 * `switch` ends the rollout without a start, so that the member's next start has the change.
 * `refuse` fails the waiting rollouts of the group, for the reason that `quorumRiskOf` gives.
 */
export type Clearance = 'go' | 'wait' | 'switch' | 'refuse'

/**
 * `members` includes `own`. `quietMs` is the time since the group's rollouts last took a step.
 * `hasRun` says whether `own` has run since the change was stored.
 */
export function clearanceOf(
  own: Member,
  members: readonly Member[],
  quietMs: number,
  hasRun = false,
): Clearance {
  if (own.rollout === 'begun') return 'go'
  const others = members.filter(one => one !== own)
  const { condition } = own
  if (condition === 'absent')
    return others.some(one => one.rollout && one.condition !== 'absent') ? 'wait' : 'switch'
  const isPatient = quietMs < rolloutMsMax
  if ((own.isMoving || condition === 'unknown') && isPatient) return 'wait'
  // Another member's restart can cost the quorum, which makes a sound member fail or exit.
  const isAlive = own.hasProcess || hasRun || condition === 'unknown'
  if (isAlive && others.some(one => one.rollout === 'begun')) return 'wait'
  if (condition === 'unknown') {
    const first = members.find(one => one.rollout && one.condition === 'unknown')
    return first === own ? 'go' : 'wait'
  }
  if (condition === 'down' || condition === 'stopped' || !members.some(mayBeRunning))
    return 'switch'
  if (condition === 'starting') return 'go'
  const goesFirst = (one: Member): boolean =>
    one.rollout === 'begun' ||
    (one.rollout === 'waiting' && !isRunning(one) && one.condition !== 'absent')
  if (others.some(goesFirst)) return 'wait'
  if (isPatient && others.some(one => isReturning(one) || one.isMoving)) return 'wait'
  const [next, later] = members
    .filter(one => one.rollout === 'waiting' && isRunning(one))
    .sort((a, b) => rankOf(a) - rankOf(b))
  const lacksPrimary = own.isPrimary === false && !members.some(one => one.isPrimary)
  if (next !== own || (later && lacksPrimary && quietMs < primaryWaitMs)) return 'wait'
  if (condition === 'crashing') return 'switch'
  if (quorumRiskOf(own, members) === undefined) return 'go'
  // The missing member has the change by now, or its node may only be restarting.
  return quietMs < homeWaitMs ? 'wait' : 'refuse'
}

/**
 * Why `own` must not stop, if the members that are up have a majority only with it. A group that
 * has already lost its majority may need the restart, and a complete one cannot do better.
 */
export function quorumRiskOf(own: Member, members: readonly Member[]): string | undefined {
  if (!mayBeRunning(own) || own.condition === 'crashing') return undefined
  const missing = members.filter(one => one !== own && !isServing(one)).map(({ path }) => path)
  const majority = Math.floor(members.length / 2) + 1
  if (missing.length === 0 || members.length - missing.length !== majority) return undefined
  const verb = missing.length === 1 ? 'is' : 'are'
  return `${missing.join(', ')} ${verb} not up, and a restart would cost the replica group its quorum`
}

function rankOf({ isPrimary, condition }: Member): number {
  if (isPrimary) return 2
  return condition === 'crashing' ? 0 : 1
}

/** The members that a drain waits for, before it stops those for which `isLeaving` holds. */
export function awaitedByDrain(
  members: readonly Member[],
  isLeaving: (member: Member) => boolean,
): Member[] {
  if (!members.some(one => isLeaving(one) && (isRunning(one) || isReturning(one)))) return []
  return members.filter(one => (isLeaving(one) ? one.rollout !== undefined : !isSteady(one)))
}

/** The members that are restarting, and must be back before the volume closes for a moment. */
export function awaitedByPause(members: readonly Member[], volume: string): Member[] {
  const own = members.find(one => one.volume === volume && mayBeRunning(one))
  if (own === undefined) return []
  // The names decide between two moves, which would otherwise wait for each other.
  const movesFirst = (one: Member): boolean =>
    one.isMoving && (!own.isMoving || !isRunning(one) || (one.volume ?? '') < volume)
  return members.filter(
    one =>
      one.volume !== volume && (isReturning(one) || one.rollout === 'begun' || movesFirst(one)),
  )
}

/** The member on this volume that may have newer data than all others, if there is one. */
export function irreplaceableOn(members: readonly Member[], volume: string): Member | undefined {
  const isAlone = members.filter(isRunning).every(one => one.volume === volume)
  return members.find(
    one => one.volume === volume && (one.isPrimary || (isAlone && mayBeRunning(one))),
  )
}

/** The other members that are not up, if the one on this volume is. The quorum may depend on it. */
export function missingBeside(members: readonly Member[], volume: string): Member[] {
  if (!members.some(one => one.volume === volume && isServing(one))) return []
  return members.filter(one => one.volume !== volume && one.condition !== 'up')
}

/** Moves the group's primary behind the last of its other members in `fns`. */
export function withPrimaryLast<F extends { readonly id: string }>(
  fns: readonly F[],
  members: readonly Member[],
): readonly F[] {
  const memberOf = ({ id }: F): Member | undefined => members.find(({ fnId }) => fnId === id)
  const primary = fns.find(fn => memberOf(fn)?.isPrimary)
  if (primary === undefined) return fns
  return fns.filter(fn => fn !== primary).toSpliced(fns.findLastIndex(memberOf), 0, primary)
}

/** Whether a volume that shares its node with other members is the one to leave, and may now. */
export function maySpread(members: readonly Member[], volume: string): boolean {
  const { home } = members.find(one => one.volume === volume) ?? {}
  const hasPrimary = (name: string | undefined): boolean =>
    members.some(one => one.volume === name && one.isPrimary)
  const hasStandbyBeside = members.some(one => one.home === home && !hasPrimary(one.volume))
  return members.every(isSteady) && !(hasPrimary(volume) && hasStandbyBeside)
}

function isSteady({ condition, rollout, isMoving }: Member): boolean {
  return condition === 'up' && rollout === undefined && !isMoving
}
