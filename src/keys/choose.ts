/** Decides which of the members' copies of a key is the cluster's. Pure. */

export interface KeyCopy {
  /** Equal for copies of the same key. */
  readonly id: string
  /** How many of some stored values it decrypts. */
  readonly opens: number
  /** The node that has this copy uses it, and has compared it with a majority. */
  readonly isConfirmed: boolean
}

/**
 * The copy that decrypts the most wins, then the most common one, then a confirmed one. Of equal
 * copies it returns the first. Undefined if there is none, or if different ones tie.
 */
export function chooseCopy<T extends KeyCopy>(copies: readonly T[]): T | undefined {
  const groups = [...Map.groupBy(copies, ({ id }) => id).values()]
  const compare = (a: readonly T[], b: readonly T[]): number =>
    (b[0]?.opens ?? 0) - (a[0]?.opens ?? 0) ||
    b.length - a.length ||
    Number(b.some(one => one.isConfirmed)) - Number(a.some(one => one.isConfirmed))
  const [best, second] = groups.sort(compare)
  return best !== undefined && (second === undefined || compare(best, second) < 0)
    ? best[0]
    : undefined
}
