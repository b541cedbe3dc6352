/** Detects function queues that have been growing for ten minutes. Pure. */

export const sampleEveryMs = 60_000
const samplesKept = 11

export class Growth {
  #depths = new Map<string, readonly number[]>()

  /** Must be called once a minute, with the depths of the queues that have overdue calls. */
  sample(depths: readonly (readonly [fnId: string, depth: number])[]): void {
    const longer = (fnId: string, depth: number) => [...(this.#depths.get(fnId) ?? []), depth]
    this.#depths = new Map(
      depths.map(([fnId, depth]) => [fnId, longer(fnId, depth).slice(-samplesKept)]),
    )
  }

  /**
   * Both halves of the window must show growth, which excludes a burst that is being worked off.
   */
  growing(): { readonly fnId: string; readonly from: number; readonly to: number }[] {
    return [...this.#depths].flatMap(([fnId, depths]) => {
      const [from = 0, middle = 0, to = 0] = [0, 0.5, 1].map(at => depths[at * (samplesKept - 1)])
      return from < middle && middle < to ? [{ fnId, from, to }] : []
    })
  }
}
