/**
 * Services that mount a common named volume need one stored volume for all their data. Two services
 * that already have one each can share a folder only after `fnd volumes merge`, which stops them.
 * A deploy must not depend on that, so it finds such pairs first. Pure.
 */
import type { MountHistory } from './sources.ts'

/** Services and named volumes that are connected by mounts. */
interface Group {
  /** The stored volume that has the group's data; undefined if the group has no data yet. */
  readonly storedIn: string | undefined
}

/** The stored volumes of a service, and of a named volume that it wants to mount. */
export interface StoredApart {
  readonly own: string
  readonly other: string
}

export class Sharing {
  readonly #history: MountHistory
  readonly #services = new Map<string, Group>()
  readonly #volumes = new Map<string, Group>()

  constructor(history: MountHistory) {
    this.#history = history
  }

  /** Joins the groups of a service and a volume, or returns the stored volumes that conflict. */
  connect(service: string, volume: string): StoredApart | undefined {
    const { layouts, storedIn } = this.#history
    const own = this.#services.get(service) ?? { storedIn: layouts.get(service)?.volume }
    const other = this.#volumes.get(volume) ?? { storedIn: storedIn.get(volume) }
    if (own.storedIn && other.storedIn && own.storedIn !== other.storedIn)
      return { own: own.storedIn, other: other.storedIn }
    const joined: Group = { storedIn: own.storedIn ?? other.storedIn }
    for (const groups of [this.#services.set(service, own), this.#volumes.set(volume, other)])
      for (const [name, group] of groups)
        if (group === own || group === other) groups.set(name, joined)
    return undefined
  }
}
