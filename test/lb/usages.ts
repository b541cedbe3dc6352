/** Usage histories of nodes, for tests of the scaling hint. */
import type { NodeUsage, Usage } from '../../src/lb/autoscale/usage.ts'

export const quiet: Usage = {
  cores: 0.05,
  own: 0.01,
  calls: 0.2,
  memoryMb: 100,
  waitMs: 0,
  memoryWaitMs: 0,
  refused: 0,
}
export const withoutMemory: Usage = {
  ...quiet,
  calls: 20,
  memoryMb: 1000,
  waitMs: 1200,
  memoryWaitMs: 1200,
}
export const withoutCores: Usage = { ...quiet, cores: 1, calls: 8 }

/** Returns `count` identical periods. */
export function repeatUsage(count: number, usage: Usage): Usage[] {
  return Array.from({ length: count }, () => usage)
}

export function nodeOf(id: number, ...periods: readonly (readonly Usage[])[]): NodeUsage {
  return { id, name: `n${id}`, cores: 2, memoryMb: 1000, periods: periods.flat() }
}

/** Returns `count` nodes with the same history. */
export function nodesOf(count: number, ...periods: readonly (readonly Usage[])[]): NodeUsage[] {
  return Array.from({ length: count }, (_, at) => nodeOf(at + 1, ...periods))
}
