/** Decides which member of a replica group gets new connections, and which lose theirs. Pure. */

/** `passes-early` is from an instance that is not ready yet. `silent` is no response in time. */
export const checkResults = ['passes', 'passes-early', 'fails', 'silent'] as const
export type CheckResult = (typeof checkResults)[number]

export interface CheckedMember {
  /** Undefined until its first check has ended. */
  readonly result: CheckResult | undefined
  /** When it last passed. */
  readonly passedMs: number
}

/** A snapshot freezes the primary, which should not cost its clients their transactions. */
const silenceMsMax = 10_000

export function isPassing(result: CheckResult | undefined): boolean {
  return result === 'passes' || result === 'passes-early'
}

/** Undefined unless all members have been checked, and exactly one passes. */
export function primaryOf<M extends CheckedMember>(members: readonly M[]): M | undefined {
  const passing = members.filter(({ result }) => isPassing(result))
  const isComplete = members.every(({ result }) => result !== undefined)
  return isComplete && passing.length === 1 ? passing[0] : undefined
}

export function keepsClients(
  { result, passedMs }: CheckedMember,
  members: readonly CheckedMember[],
  nowMs: number,
): boolean {
  if (result !== 'silent') return isPassing(result)
  return nowMs - passedMs < silenceMsMax && !members.some(one => isPassing(one.result))
}
