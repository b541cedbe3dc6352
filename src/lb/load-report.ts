/** The load reports that nodes exchange, as JSON. */
import type { FnLoad } from '../exec/pool/fleet.ts'

export interface NodeLoad {
  readonly memoryMbMax: number
  /** Memory available without evicting idle instances. */
  readonly memoryMbFree: number
  /** Memory of the idle instances that could be evicted. */
  readonly memoryMbIdle: number
  /** Idle time of the next instance to evict; 0 without one. */
  readonly idleMs: number
  /** Busy share of the cores, 0 to 1, or of fnd's own thread if that is higher. */
  readonly busy: number
  /** Waiting calls of all functions. */
  readonly waiting: number
  /** By app: the free and idle memory within its quota. An absent app has room. */
  readonly quotaRoomMb?: Readonly<Record<string, number>>
  /** By function: the size of each service for whose first instance the node lacks memory. */
  readonly needsMb?: Readonly<Record<string, number>>
  /** The node is stopping or drained, and has handed its warm functions off. */
  readonly isDraining?: boolean
  /** Set from the beginning of that hand-off. */
  readonly isLeaving?: boolean
  /** The version of the host's Node, if it has one. */
  readonly nodeVersion?: string | undefined
  /** The architecture of its Docker daemon, or `noDaemon`. */
  readonly daemon?: string | undefined
}

/** What decides whether a node may run a function at all. */
export type NodeAbilities = Pick<NodeLoad, 'isDraining' | 'isLeaving' | 'nodeVersion' | 'daemon'>

/** A node's full load, or the changes since its last report. */
export interface LoadReport {
  readonly isWhole: boolean
  readonly node: NodeLoad
  /** By function id. A function without instances and calls is listed once, and then omitted. */
  readonly fns: Readonly<Record<string, FnLoad>>
}

export function isEmptyLoad(load: FnLoad): boolean {
  return load.free + load.running + load.waiting + load.starting + load.paused === 0
}

/** At one call per half millisecond, forwarding a call costs as much as running it. */
const quickMs = 0.5

/** Whether forwarding the function's calls would load this node as much as running them. */
export function isQuick({ runMs, running }: FnLoad): boolean {
  return runMs > 0 && runMs < quickMs * running
}

/** The load of a function without instances or calls. */
export const emptyLoad: FnLoad = Object.freeze({
  free: 0,
  running: 0,
  waiting: 0,
  starting: 0,
  paused: 0,
  waitMs: 0,
  runMs: 0,
})

/** Validates a report from another node. */
export function isLoadReport(value: unknown): value is LoadReport {
  const { node, fns } = (value ?? {}) as Record<string, unknown>
  const { quotaRoomMb = {}, needsMb = {} } = Object(node)
  const hasRooms = isAmounts(quotaRoomMb) && isAmounts(needsMb)
  return (
    hasCounts(node, nodeFields) && hasRooms && isRecord(fns) && Object.values(fns).every(isFnLoad)
  )
}

const nodeFields = ['memoryMbMax', 'memoryMbFree', 'memoryMbIdle', 'idleMs', 'busy', 'waiting']
const fnFields = Object.keys(emptyLoad)

function isAmounts(value: unknown): boolean {
  return isRecord(value) && Object.values(value).every(Number.isFinite)
}

function isFnLoad(value: unknown): boolean {
  return hasCounts(value, fnFields) && Number.isFinite(Object(value).ready ?? 0)
}

function hasCounts(value: unknown, names: readonly string[]): boolean {
  return isRecord(value) && names.every(name => Number.isFinite(value[name]))
}

function isRecord(value: unknown): value is Readonly<Record<string, unknown>> {
  return typeof value === 'object' && value !== null
}

/** Whether a function's first instance on a node would not fit without an eviction. */
export function lacksRoom(load: FnLoad | undefined, memoryMb: number, freeMb: number): boolean {
  return memoryMb > freeMb && (load === undefined || isEmptyLoad(load))
}
