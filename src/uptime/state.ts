/**
 * The one answer to "is it up?". `stateOf` compares what should run of one process type with what
 * the nodes report. The status, the lists, the console, the metric and the results of commands only
 * present its result. Pure.
 */
import { FndError } from '../base/errors.ts'
import { countOf } from '../base/format.ts'
import { shellWord } from '../base/shell-word.ts'
import { isTrouble, type ServiceState } from '../model/services/state.ts'
import type { ProcessReport, UnplacedProcess } from '../processes/reports.ts'
import {
  drainObstacle,
  type Failures,
  type InstanceReport,
  type ServiceReport,
  safeModeObstacle,
  unfitObstacle,
} from './report.ts'

export interface Goal {
  /** `app/name` */
  readonly path: string
  readonly type: string
  /** How many should run without any request. */
  readonly count: number
  /** Set after `fnd stop`. */
  readonly stoppedAgeMs?: number | undefined
  /** Set once the service's main process has finished. */
  readonly finishedAgeMs?: number | undefined
}

export interface Facts {
  /** One for each node that may run the service. */
  readonly nodes: readonly Omit<ServiceReport, 'fnId'>[]
  /** The processes of the goal's type. */
  readonly processes: readonly ProcessReport[]
  readonly unplaced: readonly UnplacedProcess[]
  /** Set while its volume admits nothing. A busy one is expected back. */
  readonly volume?: VolumeOutage | undefined
  /** A node that is connected has not reported, and may run what seems to be missing. */
  readonly isIncomplete: boolean
}

export interface VolumeOutage {
  readonly isBusy: boolean
  readonly reason: string
  readonly ageMs: number | undefined
}

export interface Verdict {
  readonly state: ServiceState
  readonly reason: string
  readonly hint?: string
  /** How long the state has lasted; undefined if no node knows. */
  readonly ageMs?: number | undefined
  /** A start or a short run has yet to show whether the state holds. */
  readonly isUnproven?: boolean
  readonly exitsAtOnce?: boolean
}

/** Visitors notice each crash of a web process, so it gets fewer than a worker. */
const crashLoopFrom = { web: 2, worker: 3 }
/** How much longer than its crashed predecessor a web process has to run. */
const proofMarginMs = 2000
/** The longest run that is awaited after a crash, to see whether the next process gets further. */
const proofMsMax = 10_000
/** By now, visitors who wait for a volume or a new instance have given up. */
const visitorWaitMsMax = 30_000

/** A failed start that is older than this has been given up, or has moved to another node. */
const retriedWithinMs = 15_000

const unknown: Verdict = {
  state: 'unknown',
  reason: 'a node did not report in time',
}

const obstacleHints: Readonly<Record<string, string>> = {
  [safeModeObstacle]: 'see the warning safe-mode in: fnd status',
  [drainObstacle]: 'end the drain with fnd nodes undrain, or add a node; see: fnd nodes',
  [unfitObstacle]: 'bring back the node that has it, or install it on another; see: fnd nodes',
}
const memoryHint = 'lower --memory, stop another service, or add a node; see: fnd nodes usage'

/** With these errors no process has run, so its log says nothing. */
const nodeRemedies = [
  ['docker-unavailable', 'start Docker on its node, or correct DOCKER_HOST; see: fnd doctor'],
  ['docker-disk-full', "free space on Docker's disk; see: docker system df"],
] as const
/** The reports of released nodes have only the message of an error. */
const remediesByMessage = nodeRemedies.map(([code, hint]) => ({
  message: new FndError(code).message,
  hint,
}))

export function stateOf(goal: Goal, facts: Facts): Verdict {
  const verdict = withStartWait(verdictOf(goal, facts), goal, facts)
  const remedy = remediesByMessage.find(({ message }) => verdict.reason.includes(message))
  return remedy && isTrouble(verdict) ? { ...verdict, hint: remedy.hint } : verdict
}

function withStartWait(verdict: Verdict, { type }: Goal, { nodes }: Facts): Verdict {
  const wait = nodes.find(one => one.startWait && !one.unanswered)?.startWait
  if (type !== 'web' || wait === undefined) return verdict
  return { ...verdict, reason: `${verdict.reason}; a start is ${wait}` }
}

function verdictOf(goal: Goal, facts: Facts): Verdict {
  const isWeb = goal.type === 'web'
  if (goal.stoppedAgeMs !== undefined || (!isWeb && goal.count === 0)) return stopped(goal, facts)
  if (isWeb && goal.finishedAgeMs !== undefined) return finished(goal)
  if (facts.volume !== undefined) return withoutVolume(facts.volume)
  if (!isWeb) return workerState(goal, facts)
  const current = webState(goal, facts)
  return isTrouble(current) ? current : (canaryTrouble(goal, facts) ?? current)
}

export function runningOf({ type }: Goal, { nodes, processes }: Facts): number {
  if (type === 'web') return sum(nodes.map(({ instances }) => instances.upMs.length))
  return processes.filter(({ state }) => state === 'running').length
}

function stopped({ path, type, stoppedAgeMs: ageMs }: Goal, facts: Facts): Verdict {
  const alive =
    type === 'web' ? sum(facts.nodes.map(one => one.instances.alive)) : facts.processes.length
  if (alive > 0) return { state: 'stopping', reason: `${alive} still to exit`, ageMs }
  if (ageMs === undefined) return { state: 'stopped', reason: 'its count is 0' }
  if (facts.isIncomplete) return unknown
  const hint = `start it with: fnd start ${shellWord(path)}`
  return { state: 'stopped', reason: 'fnd stop has turned it off', hint, ageMs }
}

function finished({ path, finishedAgeMs: ageMs }: Goal): Verdict {
  const hint = `run it again with: fnd start ${shellWord(path)}`
  return { state: 'finished', reason: 'it exited with code 0', hint, ageMs }
}

function withoutVolume({ isBusy, reason, ageMs }: VolumeOutage): Verdict {
  if (isBusy && (ageMs ?? 0) < visitorWaitMsMax) return { state: 'starting', reason, ageMs }
  return { state: 'down', reason, ageMs, hint: 'see the warnings of fnd status, and: fnd volumes' }
}

function webState({ path, count }: Goal, { nodes, isIncomplete }: Facts): Verdict {
  const all = nodes.map(({ instances }) => instances)
  const upMs = all.flatMap(one => one.upMs)
  const hint = `read its output with: fnd logs ${shellWord(path)}`
  if (upMs.length === 0 && isIncomplete) return unknown

  const endedAgeMs = least(all.map(one => one.endedAgeMs))
  // A start that failed on one node says nothing once another node has served.
  const failed = merge(all.map(one => one.failedStarts))
  if (upMs.length === 0 && failed && failed.lastAgeMs <= (endedAgeMs ?? Infinity)) {
    const outage = merge(all.map(one => one.anyFailedStarts)) ?? failed
    const ageMs = least([outage.firstAgeMs, endedAgeMs])
    return { state: 'down', reason: `it does not start: ${failed.reason}`, hint, ageMs }
  }

  const startingMs = least(all.map(one => one.startingMs))
  const obstacle = upMs.length === 0 && startingMs === undefined ? obstacleOf(nodes) : undefined
  // A drained node does not restart the service, so it is no longer in a crash loop.
  if (obstacle === drainObstacle) return blockedBy(obstacle, endedAgeMs)

  const unhealthy = merge(all.flatMap(one => one.unhealthy ?? []))
  if (unhealthy?.count === upMs.length) return withoutHealthyInstance(path, unhealthy)

  const crashes = merge(all.map(one => one.crashes))
  if (crashes && crashes.count >= crashLoopFrom.web) {
    const reason = `it has exited ${crashes.count} times, last with ${crashes.reason}`
    return { state: 'crashing', reason, hint, ageMs: crashes.firstAgeMs }
  }

  const silent = merge(all.flatMap(one => one.outages ?? []))
  if (silent?.count === upMs.length) {
    const reason = `it runs, but ${silent.reason}`
    return { state: 'down', reason, hint, ageMs: silent.lastAgeMs }
  }

  if (upMs.length > 0) {
    const ageMs = Math.max(...upMs)
    const crashedAfterMs = least(all.map(one => one.crashedAfterMs)) ?? Infinity
    const isUnproven = crashedAfterMs < proofMsMax && ageMs < crashedAfterMs + proofMarginMs
    const rest =
      (silent ? `, ${silent.count} without a response` : '') +
      (unhealthy ? `, ${unhealthy.count} unhealthy` : '')
    const reason = runningText(all, count) + rest
    const isShort = upMs.length < count && !isIncomplete
    const shortage = isShort ? shortageOf(nodes, hint) : undefined
    if (shortage !== undefined)
      return { ...shortage, state: 'waiting', reason: `${reason}; ${shortage.reason}` }
    return { state: 'up', reason, ageMs, isUnproven: isUnproven || isShort }
  }

  if (obstacle !== undefined) return blockedBy(obstacle, endedAgeMs)
  if (startingMs === undefined && count === 0) {
    return { state: 'sleeping', reason: 'the next request starts it', ageMs: endedAgeMs }
  }
  const outage = outageDuringStart(all, crashes)
  if (outage !== undefined) return { state: 'down', ...outage, hint, isUnproven: true }
  return { state: 'starting', reason: whyStarting(nodes, crashes), ageMs: startingMs }
}

function runningText(all: readonly InstanceReport[], wanted: number): string {
  const counts = all.map(one => one.upMs.length).filter(count => count > 0)
  if (wanted < 2) return countOf(sum(counts), 'instance')
  return `${sum(counts)} of ${wanted} instances on ${countOf(counts.length, 'node')}`
}

/** Why a service has fewer instances than it should. Undefined while the others are starting. */
function shortageOf(nodes: Facts['nodes'], logsHint: string): Omit<Verdict, 'state'> | undefined {
  const failed = merge(nodes.map(one => one.instances.failedStarts))
  const isStarting = nodes.some(one => one.instances.startingMs !== undefined)
  if (failed && (isStarting || failed.lastAgeMs < retriedWithinMs)) {
    const reason = `another does not start: ${failed.reason}`
    return { reason, hint: logsHint, ageMs: failed.firstAgeMs }
  }
  const obstacle = isStarting ? undefined : obstacleOf(nodes)
  return obstacle === undefined ? undefined : blockedBy(obstacle, undefined)
}

function withoutHealthyInstance(path: string, { count, reason, lastAgeMs }: Failures): Verdict {
  const who = count === 1 ? 'its instance keeps' : `its ${count} instances keep`
  const name = shellWord(path)
  return {
    state: 'unhealthy',
    reason: `${reason}; ${who} serving`,
    hint: `check what it depends on, such as its database; see fnd logs ${name}, or try: fnd restart ${name}`,
    ageMs: lastAgeMs,
  }
}

function blockedBy(obstacle: string, ageMs: number | undefined): Verdict {
  return { state: 'down', reason: obstacle, hint: obstacleHints[obstacle] ?? memoryHint, ageMs }
}

/**
 * Undefined if any node could start an instance. The reason of an active node comes first, and that
 * of a node which could never run the service comes last.
 */
function obstacleOf(nodes: Facts['nodes']): string | undefined {
  const obstacles = nodes.map(one => one.obstacle)
  if (obstacles.includes(undefined)) return undefined
  const ofFitting = obstacles.filter(one => one !== unfitObstacle)
  return ofFitting.find(one => one !== drainObstacle) ?? ofFitting[0] ?? obstacles[0]
}

function whyStarting(nodes: Facts['nodes'], crashes: Failures | undefined): string {
  if (crashes !== undefined) return `it exited with ${crashes.reason}`
  const request = nodes.find(one => one.unanswered)?.unanswered
  return request
    ? `it listens, but has not responded to ${request} yet`
    : 'no instance is ready yet'
}

/** An outage ends when an instance is ready, and not when somebody tries another start. */
function outageDuringStart(
  all: readonly InstanceReport[],
  crashes: Failures | undefined,
): Pick<Verdict, 'reason' | 'ageMs'> | undefined {
  const endedAgeMs = least(all.map(one => one.endedAgeMs)) ?? Infinity
  const failed = merge(all.map(one => one.anyFailedStarts))
  if (failed && failed.lastAgeMs <= endedAgeMs) {
    const reason = `it is starting again, after a start that failed: ${failed.reason}`
    return { reason, ageMs: Math.min(failed.firstAgeMs, endedAgeMs) }
  }
  const startingMs = least(all.map(one => one.startingMs)) ?? 0
  if (crashes === undefined || startingMs < visitorWaitMsMax) return undefined
  const reason = `it exited with ${crashes.reason}, and its replacement is not ready`
  return { reason, ageMs: crashes.lastAgeMs }
}

/** A version that gets a share of the calls fails those visitors, even if the current one is up. */
function canaryTrouble(goal: Goal, facts: Facts): Verdict | undefined {
  const canaries = facts.nodes.flatMap(one => one.canaries ?? [])
  for (const [version, nodes] of Map.groupBy(canaries, one => one.version)) {
    const verdict = webState({ ...goal, count: 0 }, { ...facts, nodes })
    if (!isTrouble(verdict)) continue
    return { ...verdict, reason: `for the share of calls that ${version} gets, ${verdict.reason}` }
  }
  return undefined
}

function workerState({ path, type, count }: Goal, facts: Facts): Verdict {
  const { processes, unplaced, isIncomplete } = facts
  const crashed = processes.filter(({ crashes = 0 }) => crashes > 0)
  const looping = crashed.find(({ crashes = 0 }) => crashes >= crashLoopFrom.worker)
  if (looping !== undefined) {
    const exitsAtOnce = looping.lastExit === 'exit code 0'
    const hint = exitsAtOnce
      ? `if it is a one-off command, turn it off with: fnd fns scale ${shellWord(path)} ${type}=0`
      : `read its output with: fnd logs ${shellWord(path)}`
    const reason = `${looping.name} keeps exiting: ${looping.lastExit}`
    return { state: 'crashing', reason, hint, ageMs: looping.failingMs, exitsAtOnce }
  }

  const running = processes.filter(({ state }) => state === 'running')
  const share = `${running.length} of ${count} running`
  if (running.length >= count) {
    const isUnproven = running.some(({ hasStarted }) => !hasStarted)
    return { state: 'up', reason: share, ageMs: least(running.map(one => one.upMs)), isUnproven }
  }

  const [waiting] = unplaced
  if (waiting !== undefined) {
    const hint = 'add or undrain a node, free memory, or run fewer with: fnd fns scale'
    return { state: 'waiting', reason: `${share}; ${waiting.reason}`, hint, ageMs: waiting.ageMs }
  }
  if (isIncomplete) return unknown
  const [last] = crashed
  return { state: 'starting', reason: last ? `${last.name} exited with ${last.lastExit}` : share }
}

/** A service that fails may be started on another node each time. */
function merge(byNode: readonly (Failures | undefined)[]): Failures | undefined {
  const all = byNode.filter(one => one !== undefined).sort((a, b) => a.lastAgeMs - b.lastAgeMs)
  const [latest] = all
  if (latest === undefined) return undefined
  const firstAgeMs = Math.max(...all.map(one => one.firstAgeMs))
  return { ...latest, count: sum(all.map(one => one.count)), firstAgeMs }
}

function sum(values: readonly number[]): number {
  return values.reduce((total, value) => total + value, 0)
}

function least(values: readonly (number | undefined)[]): number | undefined {
  const known = values.filter(value => value !== undefined)
  return known.length === 0 ? undefined : Math.min(...known)
}
