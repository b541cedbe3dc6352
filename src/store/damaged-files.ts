/** The files of one kind that failed verification, and that a good copy has not replaced yet. */

export interface FileDamage {
  readonly reason: string
  /** Whether a bundle's code can still run, as when only its tar is damaged. */
  readonly canRun: boolean
}

/** `isRepaired` is false when the damage is found, and true when it has been repaired. */
export type DamageListener = (hash: string, damage: FileDamage, isRepaired: boolean) => void

export class DamagedFiles {
  readonly #files = new Map<string, FileDamage>()
  readonly #listeners = new Set<DamageListener>()

  get(hash: string): FileDamage | undefined {
    return this.#files.get(hash)
  }

  has(hash: string): boolean {
    return this.#files.has(hash)
  }

  entries(): Iterable<[string, FileDamage]> {
    return this.#files
  }

  onChange(listener: DamageListener): void {
    this.#listeners.add(listener)
  }

  add(hash: string, damage: FileDamage): void {
    const known = this.#files.get(hash)
    if (known !== undefined && known.canRun === damage.canRun) return
    this.#files.set(hash, damage)
    for (const listener of this.#listeners) listener(hash, damage, false)
  }

  /** Does nothing unless the file was damaged. */
  markRepaired(hash: string): void {
    const damage = this.#files.get(hash)
    if (damage === undefined) return
    this.#files.delete(hash)
    for (const listener of this.#listeners) listener(hash, damage, true)
  }

  /** For a file that has been removed. */
  forget(hash: string): void {
    this.#files.delete(hash)
  }
}
