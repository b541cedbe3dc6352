/** Decides whether a deploy may take its app's lock. Pure. */

/** A node's knowledge that a deploy is alive. */
export interface LockUse {
  readonly id: string
  /** The client waits for the lock, or renews it, or a node handles one of its commands. */
  readonly kind: 'waiting' | 'client' | 'command'
}

export interface LockFacts {
  /** The id in the stored lock. */
  readonly holderId: string | undefined
  readonly uses: readonly LockUse[]
  /** The services whose job or release command runs. Its deploy may be long gone. */
  readonly running: readonly string[]
  /** The nodes that did not respond, and on which the holder may still be alive. */
  readonly missing: readonly number[]
}

/** `abandoned` means that the lock is stored, but no node knows of its deploy. */
export type LockVerdict = 'own' | 'free' | 'busy' | 'abandoned'

export function judgeLock(id: string, { holderId, uses, running }: LockFacts): LockVerdict {
  const others = uses.filter(use => use.id !== id)
  if (running.length > 0 || others.some(use => use.kind === 'command')) return 'busy'
  if (holderId === id) return 'own'
  // Ids sort by their time, so the last of several pushes is deployed last.
  const goesFirst = (use: LockUse): boolean =>
    use.id === holderId || (use.kind === 'waiting' && use.id < id)
  if (others.some(goesFirst)) return 'busy'
  return holderId === undefined ? 'free' : 'abandoned'
}

/** The same for all deploys that wait, whatever their places in the queue. */
export function isAbandoned(facts: LockFacts): boolean {
  return judgeLock('', facts) === 'abandoned'
}

/** How long a lock must have looked abandoned, so that a live client has had time to reconnect. */
export function takeoverDelayMs({ missing }: Pick<LockFacts, 'missing'>): number {
  return missing.length > 0 ? 30_000 : 1000
}
