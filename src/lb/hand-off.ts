/**
 * Before a node stops or drains, the nodes that will get its calls start instances for them, so
 * that planned work causes no cold starts.
 */
import { FndError } from '../base/errors.ts'
import * as is from '../base/shape.ts'
import type { FnLoad } from '../exec/pool/fleet.ts'

/** A function to prewarm. Sent to peers as JSON. */
export interface PrewarmTarget {
  readonly id: string
  /** The number of slots to prepare. */
  readonly places: number
}

export interface HandOffDeps {
  /** Functions with instances or calls on this node. */
  readonly fns: () => ReadonlyMap<string, FnLoad>
  /** The node that gets the function's calls when this one accepts none; undefined if none. */
  readonly failoverNodeFor: (fnId: string) => number | undefined
  /** Resolves when the node has started the instances. Rejects with `FndError`. */
  readonly prewarm: (to: number, targets: readonly PrewarmTarget[]) => Promise<unknown>
}

/** Limit of the functions that are handed off; those with the most calls come first. */
const targetsMax = 1000

/** Never rejects: a function that was not prewarmed has a cold start at its next call. */
export async function handOff({ fns, failoverNodeFor, prewarm }: HandOffDeps): Promise<void> {
  const targets = [...fns()]
    .filter(([, load]) => load.free + load.running > 0)
    .sort(([, a], [, b]) => b.running - a.running)
    .slice(0, targetsMax)
  const byNode = new Map<number, PrewarmTarget[]>()
  for (const [id, { running, free }] of targets) {
    const node = failoverNodeFor(id)
    if (node === undefined) continue
    const list = byNode.getOrInsert(node, [])
    // `running` is one instant, so some of the free slots count too; leftovers of a burst do not.
    list.push({ id, places: running + Math.min(free, running + 2) })
  }
  await Promise.all(
    [...byNode].map(async ([to, list]) => {
      try {
        await prewarm(to, list)
      } catch (error) {
        if (!(error instanceof FndError)) throw error
      }
    }),
  )
}

export const isPrewarmTargets: is.Check<readonly PrewarmTarget[]> = is.where(
  is.array(is.object({ id: is.text, places: is.positive })),
  targets => targets.length <= targetsMax,
)
