/** The order in which the kernel kills, if memory runs out between two of fnd's readings. */
import type { FnSpec } from '../driver.ts'

/** Thousandths of the memory that the OOM killer adds to a process's size. fnd itself has none. */
export const oomScores = { stateful: 100, instance: 500, killedFirst: 1000 } as const

export function oomScoreOf({ isTrial, holdsState }: FnSpec, type = 'web'): number {
  if (type !== 'web' || isTrial) return oomScores.killedFirst
  return holdsState ? oomScores.stateful : oomScores.instance
}
