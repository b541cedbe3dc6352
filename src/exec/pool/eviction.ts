/** Chooses idle instances to evict for another function: least recently used, all or nothing. */

export interface Candidate {
  readonly idleSinceMs: number
  readonly memoryMb: number
}

/**
 * The victims whose memory adds up to `needMb`, or none when all candidates together do not: half
 * an eviction would cost warm instances and gain nothing. The oldest go first; then those that
 * turn out not to be needed are spared, the most recently used first.
 */
export function chooseVictims<V extends Candidate>(candidates: V[], needMb: number): V[] {
  const oldestFirst = candidates.sort((a, b) => a.idleSinceMs - b.idleSinceMs)
  const victims: V[] = []
  let freedMb = 0
  for (const candidate of oldestFirst) {
    if (freedMb >= needMb) break
    victims.push(candidate)
    freedMb += candidate.memoryMb
  }
  if (freedMb < needMb) return []
  let spareMb = freedMb - needMb
  for (let index = victims.length - 1; index >= 0 && spareMb > 0; index -= 1) {
    const memoryMb = victims[index]?.memoryMb ?? 0
    if (memoryMb > spareMb) continue
    victims.splice(index, 1)
    spareMb -= memoryMb
  }
  return victims
}

export interface Stopping {
  readonly isHurried: boolean
  readonly hasBackgroundWork: boolean
  readonly isEndedLast?: boolean
  usedMb(): number
}

/**
 * The stopping instances that must exit soon, so that the others fit into `roomMb`. Those that are
 * hurried already go first, then the oldest, then those with background work, and those that hold
 * state last.
 */
export function chooseToHurry<S extends Stopping>(oldestFirst: readonly S[], roomMb: number): S[] {
  const rank = (one: S) => {
    if (one.isHurried) return 0
    return one.isEndedLast ? 3 : one.hasBackgroundWork ? 2 : 1
  }
  const sized = oldestFirst.map(one => ({ one, mb: one.usedMb(), rank: rank(one) }))
  let excessMb = sized.reduce((sum, { mb }) => sum + mb, 0) - roomMb
  const chosen: S[] = []
  for (const { one, mb } of sized.sort((a, b) => a.rank - b.rank)) {
    if (excessMb <= 0) break
    chosen.push(one)
    excessMb -= mb
  }
  return chosen
}
