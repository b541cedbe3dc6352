/** What nodes tell each other of themselves. JSON on the wire, so that it can be read there. */
import type { FnLoad } from '../exec/pool/fleet.ts'

export interface NodeLoad {
  readonly memoryMbMax: number
  /** Without pushing idle instances out. */
  readonly memoryMbFree: number
  /** What idle instances take that could be pushed out. */
  readonly memoryMbIdle: number
  /** How long the first of those to go has been idle; 0 without one. */
  readonly idleMs: number
  /** Share of its cores that is busy, 0 to 1; of fnd's own thread where that is more. */
  readonly busy: number
  /** Calls that wait, of all functions. */
  readonly waiting: number
  /** It is about to stop, or is being worked on, and what it had warm is warm elsewhere. */
  readonly isDraining?: boolean
}

/** All that a node has, or what changed since it last told. */
export interface LoadReport {
  readonly isWhole: boolean
  readonly node: NodeLoad
  /** By id of the function. One without instances and calls is named once, and then left out. */
  readonly fns: Readonly<Record<string, FnLoad>>
}

export function isNothing(load: FnLoad): boolean {
  return load.free + load.running + load.waiting + load.starting + load.paused === 0
}

/** Where a call ends each half millisecond, sending one on takes as much as running it. */
const quickMs = 0.5

/** Full cores are no reason to send its calls on: that would fill them as much. */
export function isQuick({ runMs, running }: FnLoad): boolean {
  return runMs > 0 && runMs < quickMs * running
}

/** What is told of a function that has neither instances nor calls any more. */
export const nothing: FnLoad = Object.freeze({
  free: 0,
  running: 0,
  waiting: 0,
  starting: 0,
  paused: 0,
  waitMs: 0,
  runMs: 0,
})

/** What came from another node may be anything. */
export function isReport(value: unknown): value is LoadReport {
  const { node, fns } = (value ?? {}) as Record<string, unknown>
  return hasCounts(node, nodeFields) && isRecord(fns) && Object.values(fns).every(isFnLoad)
}

const nodeFields = ['memoryMbMax', 'memoryMbFree', 'memoryMbIdle', 'idleMs', 'busy', 'waiting']
const fnFields = Object.keys(nothing)

function isFnLoad(value: unknown): boolean {
  return hasCounts(value, fnFields)
}

function hasCounts(value: unknown, names: readonly string[]): boolean {
  return isRecord(value) && names.every(name => Number.isFinite(value[name]))
}

function isRecord(value: unknown): value is Readonly<Record<string, unknown>> {
  return typeof value === 'object' && value !== null
}
