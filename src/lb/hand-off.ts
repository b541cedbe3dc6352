/**
 * Before a node stops or drains, the nodes that will get its calls start instances for them, so
 * that planned work causes no cold starts.
 */
import { FndError } from '../errors.ts'
import type { FnLoad } from '../exec/pool/fleet.ts'

/** A function that is to be warm, and for how many calls at a time. */
export interface Hot {
  readonly id: string
  readonly places: number
}

export interface HandOffParts {
  /** Functions with instances or calls on this node. */
  readonly fns: () => ReadonlyMap<string, FnLoad>
  /** Where calls of the function go when this node takes none; undefined: nowhere. */
  readonly heirOf: (fnId: string) => number | undefined
  /** Resolves when it has started them. Rejects with `FndError`. */
  readonly warm: (to: number, hot: readonly Hot[]) => Promise<unknown>
}

/** Functions that are handed off; those with the most calls come first. */
const hotMax = 1000

/** Never rejects: what is not warm there starts when it is called. */
export async function handOff({ fns, heirOf, warm }: HandOffParts): Promise<void> {
  const hot = [...fns()]
    .filter(([, load]) => load.free + load.running > 0)
    .sort(([, a], [, b]) => b.running - a.running)
    .slice(0, hotMax)
  const byHeir = new Map<number, Hot[]>()
  for (const [id, { running, free }] of hot) {
    const heir = heirOf(id)
    if (heir === undefined) continue
    const list = byHeir.get(heir) ?? []
    // `running` is one instant, so some of the free slots count too; leftovers of a burst do not.
    list.push({ id, places: running + Math.min(free, running + 2) })
    byHeir.set(heir, list)
  }
  await Promise.all(
    [...byHeir].map(async ([to, list]) => {
      try {
        await warm(to, list)
      } catch (error) {
        if (!(error instanceof FndError)) throw error
      }
    }),
  )
}

/** Parses the list that another node sent. Undefined if malformed. */
export function hotFrom(head: unknown): readonly Hot[] | undefined {
  if (!Array.isArray(head) || head.length > hotMax) return undefined
  const isHot = (each: unknown): each is Hot => {
    const { id, places } = (each ?? {}) as Record<string, unknown>
    return typeof id === 'string' && Number.isSafeInteger(places) && (places as number) > 0
  }
  return head.every(isHot) ? head : undefined
}
