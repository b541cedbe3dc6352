/** The pause after consecutive failures: `firstMs` after one, and then twice as long each time. */
export function backoffMs(failures: number, firstMs: number, maxMs: number): number {
  // An infinite factor would turn a pause of 0 into NaN.
  return Math.min(firstMs * 2 ** Math.min(failures - 1, 64), maxMs)
}
