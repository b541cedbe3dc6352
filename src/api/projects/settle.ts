/**
 * Waits for the starts of a stack. A service may exit because a sibling is not up yet, and rely on
 * being restarted, so its failure counts only once the others have come as far as they can.
 */
import { FndError } from '../../base/errors.ts'

export interface StackMember {
  readonly name: string
  /** The members that must be up before this one starts. They must not form a cycle. */
  readonly dependencies: readonly string[]
  readonly mayNeedSiblings: boolean
  /** Rejects with `FndError` if a start fails. A retry ignores the failures so far. */
  waitForStart(isRetry: boolean): Promise<void>
}

/** The first retry may meet a start that began before the sibling was up. */
const retriesMax = 2

/** Returns the error of a service that has failed by itself, not because of a dependency. */
export async function settleStack(members: readonly StackMember[]): Promise<FndError | undefined> {
  const waiting = new Map(members.map(one => [one.name, one]))
  const failed = new Map<StackMember, FndError>()
  for (let retriesLeft = 0; ; retriesLeft--) {
    const before = waiting.size
    await runRound(waiting, failed)
    const [hopeless] = [...failed].filter(([one, error]) => !mayRecover(one, error))
    if (waiting.size < before) retriesLeft = retriesMax
    if (hopeless !== undefined) return hopeless[1]
    if (waiting.size === 0 || retriesLeft === 0) return [...failed.values()][0]
  }
}

function mayRecover({ mayNeedSiblings }: StackMember, { failure }: FndError): boolean {
  return mayNeedSiblings && failure?.cause === 'exit'
}

async function runRound(
  waiting: Map<string, StackMember>,
  failed: Map<StackMember, FndError>,
): Promise<void> {
  const results = new Map<string, Promise<boolean>>()
  const check = async (member: StackMember): Promise<boolean> => {
    if ((await Promise.all(member.dependencies.map(isUp))).includes(false)) return false
    try {
      await member.waitForStart(failed.delete(member))
      return waiting.delete(member.name)
    } catch (error) {
      if (!(error instanceof FndError)) throw error
      failed.set(member, error)
      return false
    }
  }
  const isUp = (name: string): Promise<boolean> => {
    const member = waiting.get(name)
    const result = results.get(name) ?? (member ? check(member) : Promise.resolve(true))
    results.set(name, result)
    return result
  }
  await Promise.all([...waiting.keys()].map(isUp))
}
