/** The memory quota of an app, and how much of it the app's functions need. Pure. */
import type { App } from './objects.ts'
import { mebibytes } from './settings/setting-types.ts'

export const memoryQuotaSetting = 'fnd.io/memory-quota'
export const memoryQuotaType = mebibytes(1, 2 ** 24)

/** MiB on each node; Infinity without a quota. */
export function quotaMbOf(app: Pick<App, 'annotations'> | undefined): number {
  const stored = app?.annotations[memoryQuotaSetting]
  return stored === undefined ? Number.POSITIVE_INFINITY : Number(stored)
}

export const quotaSyntax = 'a size of at least 1 MiB, such as 512MiB or 2g, or "" for no quota'

/** Converts a flag or YAML field to the annotation's value; undefined if it is invalid. */
export function parseQuota(text: string): number | '' | undefined {
  if (text === '') return ''
  const mb = memoryQuotaType.parse(text)
  return memoryQuotaType.check(mb) === undefined ? mb : undefined
}

/** One version of a function that may run. */
export interface Footprint {
  readonly name: string
  readonly memoryMb: number
  /** Instances that every node keeps. */
  readonly instancesMin: number
  /** False for a service that has only other process types. */
  readonly takesCalls: boolean
  /** Procfile processes in the whole cluster. */
  readonly processes: number
}

export interface MemoryNeed {
  readonly memoryMb: number
  /** The summands of `memoryMb`, in words. */
  readonly parts: readonly string[]
}

/**
 * Calls need memory for all `min-instances`, and for one instance of the largest other function,
 * because the other functions can run one at a time.
 */
export function callsNeedOf(all: readonly Omit<Footprint, 'processes'>[]): MemoryNeed {
  const keptMb = all.reduce((sum, one) => sum + one.instancesMin * one.memoryMb, 0)
  const [largest] = all
    .filter(one => one.takesCalls && one.instancesMin === 0)
    .sort((a, b) => b.memoryMb - a.memoryMb)
  const parts = [
    ...(keptMb > 0 ? [`${keptMb} MiB for min-instances`] : []),
    ...(largest ? [`${largest.memoryMb} MiB for an instance of ${largest.name}`] : []),
  ]
  return { memoryMb: keptMb + (largest?.memoryMb ?? 0), parts }
}

/**
 * The least quota with which everything can run. Every node has room for calls beside its share of
 * the processes, so that the app responds whichever nodes are lost.
 */
export function memoryNeedOf(all: readonly Footprint[], nodes: number): MemoryNeed {
  const loadsMb = Array<number>(Math.max(1, nodes)).fill(0)
  for (const { memoryMb, processes } of all.toSorted((a, b) => b.memoryMb - a.memoryMb)) {
    for (let count = 0; count < processes; count++) {
      const leastMb = Math.min(...loadsMb)
      loadsMb[loadsMb.indexOf(leastMb)] = leastMb + memoryMb
    }
  }
  const [calls, processesMb] = [callsNeedOf(all), Math.max(...loadsMb)]
  const parts = [...calls.parts, ...(processesMb > 0 ? [`${processesMb} MiB for processes`] : [])]
  return { memoryMb: calls.memoryMb + processesMb, parts }
}
