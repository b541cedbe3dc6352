/** Decides which member of a replica group gets new connections, and which lose theirs. Pure. */

/** `silent` means that no response arrived in time. */
export const checkResults = ['passes', 'fails', 'silent'] as const
export type CheckResult = (typeof checkResults)[number]

export interface CheckedMember {
  /** Undefined until the member's first check has ended. */
  readonly result: CheckResult | undefined
  /** When the member last passed its check. */
  readonly passedMs: number
}

/**
 * A silent primary keeps its clients this long, because a snapshot freezes the primary, which
 * should not abort their transactions.
 */
const silenceMsMax = 10_000

/** Undefined unless all members have been checked, and exactly one passes. */
export function primaryOf<M extends CheckedMember>(members: readonly M[]): M | undefined {
  const passing = members.filter(({ result }) => result === 'passes')
  const isComplete = members.every(({ result }) => result !== undefined)
  return isComplete && passing.length === 1 ? passing[0] : undefined
}

export function keepsClients(
  { result, passedMs }: CheckedMember,
  members: readonly CheckedMember[],
  nowMs: number,
): boolean {
  if (result !== 'silent') return result === 'passes'
  return nowMs - passedMs < silenceMsMax && !members.some(one => one.result === 'passes')
}
