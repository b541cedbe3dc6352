/** Remembers which processes were ended for memory, for `fnd status`. */
import type { Warning } from '../../model/warnings/health.ts'

const shownMs = 600_000
const lately = `in the last ${shownMs / 60_000} minutes`
const namesMax = 3
const endsMax = 1000

export class Shortages {
  readonly forNode = new RecentEnds()
  readonly atOwnLimit = new RecentEnds()

  /**
   * The warnings are marked `expected`, because the growth of an app must not stop a script that
   * restarts the nodes. `availableMb` is given while the host has too little memory.
   */
  warnings(nowMs: number, availableMb: number | undefined): Warning[] {
    const all = [this.#ofNode(nowMs, availableMb), this.#ofLimits(nowMs)]
    return all.flatMap(one => (one === undefined ? [] : { ...one, expected: true }))
  }

  #ofNode(nowMs: number, availableMb: number | undefined): Warning | undefined {
    const names = this.forNode.names(nowMs)
    const ends = names && `the node ran out of memory ${lately}, which ended ${names}`
    const isShort = availableMb !== undefined
    const short = isShort && `the host has only ${Math.floor(availableMb)} MiB of memory available`
    if (!ends && !short) return undefined
    return {
      code: 'memory-exhausted',
      message: [ends, short].filter(Boolean).join('; '),
      hint: isShort
        ? 'stop other programs on the host, or add memory or a node'
        : 'add memory or a node, run fewer workers, or lower --memory of the apps that grow',
    }
  }

  #ofLimits(nowMs: number): Warning | undefined {
    const names = this.atOwnLimit.names(nowMs)
    if (names === '') return undefined
    return {
      code: 'memory-limit-reached',
      message: `${names} ran out of memory ${lately}, at the limit that --memory sets`,
      hint: 'raise --memory, or look for a leak',
    }
  }
}

class RecentEnds {
  /** When each process was last ended, by name, the oldest first. */
  readonly #endedMs = new Map<string, number>()

  add(name: string, nowMs: number): void {
    this.#endedMs.delete(name)
    this.#endedMs.set(name, nowMs)
    const [oldest = ''] = this.#endedMs.keys()
    if (this.#endedMs.size > endsMax) this.#endedMs.delete(oldest)
  }

  /** Lists the recently ended processes for a message. Empty if there are none. */
  names(nowMs: number): string {
    const recent = [...this.#endedMs].filter(([, atMs]) => nowMs - atMs < shownMs)
    const names = recent.slice(-namesMax).map(([name]) => name)
    const more = recent.length > namesMax ? ` and ${recent.length - namesMax} more` : ''
    return `${names.join(', ')}${more}`
  }
}
