/** Notices when the DNS records of a name differ from those with which its validation failed. */

const intervalMs = 10_000
const namesPerCheck = 10
/** Records that keep changing, as those of a CDN, say nothing about a correction. */
const variantsMax = 32

interface Watched {
  readonly seen: Set<string>
  dueMs: number
}

export class DnsWatch {
  readonly #read: (name: string) => Promise<string[]>
  readonly #onChange: (name: string) => void
  readonly #byName = new Map<string, Watched>()

  constructor(read: (name: string) => Promise<string[]>, onChange: (name: string) => void) {
    this.#read = read
    this.#onChange = onChange
  }

  /** Notes the records that the CA is about to see. */
  async remember(name: string, nowMs: number): Promise<void> {
    await this.#readNew(name, nowMs)
  }

  /** To a new leader all records are new, since they may have changed while nobody watched. */
  async check(names: readonly string[], nowMs: number): Promise<void> {
    const dueMs = (name: string): number => this.#byName.get(name)?.dueMs ?? 0
    const due = names.filter(name => dueMs(name) <= nowMs).sort((a, b) => dueMs(a) - dueMs(b))
    const checks = due.slice(0, namesPerCheck).map(async name => {
      if (await this.#readNew(name, nowMs)) this.#onChange(name)
    })
    await Promise.all(checks)
  }

  forget(name: string): void {
    this.#byName.delete(name)
  }

  async #readNew(name: string, nowMs: number): Promise<boolean> {
    const watched = this.#byName.getOrInsertComputed(name, () => ({ seen: new Set(), dueMs: 0 }))
    watched.dueMs = nowMs + intervalMs
    const { seen } = watched
    if (seen.size >= variantsMax) return false
    const unseen = (await this.#read(name)).filter(records => records !== '' && !seen.has(records))
    for (const records of unseen) seen.add(records)
    return unseen.length > 0
  }
}
