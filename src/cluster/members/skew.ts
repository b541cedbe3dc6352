/** Decides whose clock is wrong, so that every node names the same one. Pure. */

export interface ClockOffset {
  readonly id: number
  /** The node's wall clock minus that of the reporting node. */
  readonly skewMs: number
}

/** More skew than NTP leaves, and enough to confuse a comparison of two nodes' logs. */
const skewMsMax = 2000

/**
 * For each pair of clocks that differ too much, the one further from the median, with its offset
 * from the other. Of two middle clocks, the one nearer to the reporting node's is the median.
 */
export function skewedClocks(clocks: readonly ClockOffset[]): ClockOffset[] {
  const sorted = clocks.map(({ skewMs }) => skewMs).sort((a, b) => a - b)
  const middle = sorted.slice((sorted.length - 1) >> 1, (sorted.length >> 1) + 1)
  const [median = 0] = middle.sort((a, b) => Math.abs(a) - Math.abs(b))
  const error = (ms: number) => Math.abs(ms - median)
  const bestFirst = sorted.toSorted((a, b) => error(a) - error(b))
  return clocks.flatMap(({ id, skewMs }) => {
    const better = bestFirst.find(
      other => Math.abs(skewMs - other) > skewMsMax && error(other) <= error(skewMs),
    )
    return better === undefined ? [] : [{ id, skewMs: skewMs - better }]
  })
}
