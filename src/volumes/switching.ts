/** Closes and opens a gate as the versions of its users change. The caller has the volume lock. */

import { assert, FndError } from '../base/errors.ts'
import { routine, type SnapshotReason } from '../model/volumes/volume.ts'
import type { VolumeUsers } from './deps.ts'
import { closeReasons, type VolumeGate } from './gate.ts'

/** How long calls and rollouts wait for the Docker daemon. A restart of it takes less. */
const dockerWaitMs = 5000

/** The gate cannot open for these versions, because only Docker knows who else has the volume. */
interface DockerOutage {
  readonly versions: ReadonlyMap<string, string>
  readonly error: FndError
  readonly sinceMs: number
}

export class Switching {
  readonly #name: string
  readonly #gate: VolumeGate
  readonly #users: VolumeUsers
  readonly #now: () => number
  #dockerOutage: DockerOutage | undefined
  /** By user: the version to which the gate was last opened. */
  readonly #lastVersions = new Map<string, string | undefined>()
  /** The users of each running job or release command. The gate stays closed to them. */
  readonly runningCommands = new Set<readonly string[]>()
  /** By user: the version for whose release command a snapshot has been kept. */
  readonly releasedVersions = new Map<string, string | undefined>()

  constructor(name: string, gate: VolumeGate, users: VolumeUsers, now: () => number) {
    this.#name = name
    this.#gate = gate
    this.#users = users
    this.#now = now
  }

  get hasOpened(): boolean {
    return this.#lastVersions.size > 0
  }

  get dockerFailure(): FndError | undefined {
    const outage = this.#dockerOutage
    if (outage === undefined || this.#now() - outage.sinceMs < dockerWaitMs) return undefined
    const isCurrent = Bun.deepEquals(outage.versions, this.#users.versionsOf(this.#name))
    return isCurrent ? outage.error : undefined
  }

  /** The users for which the gate does not admit the version that should run. */
  outdated(): string[] {
    const wanted = this.#users.versionsOf(this.#name)
    const all = new Set([...this.#gate.users, ...wanted.keys()]).difference(this.#commandUsers())
    return [...all].filter(user => this.#gate.versionOf(user) !== wanted.get(user))
  }

  /** Stops the writers of the users in `only`, or by default of all, and resolves when done. */
  async close(reason: string, only?: readonly string[]): Promise<void> {
    const [name, gate, users] = [this.#name, this.#gate, this.#users]
    // Containers that have outlived fnd are known by now, unless the gate has never been open.
    if (!this.hasOpened) await this.#settleStrays()
    const all = only ?? gate.users
    for (const group of users.stopGroupsOf?.(name, all) ?? [all]) {
      await Promise.all(
        group.map(user => gate.close(user, reason, () => users.evict(name, user, reason))),
      )
    }
    await this.#settleStrays()
  }

  /** All outdated users stop before any starts, because a new user may be an old one renamed. */
  async switchVersions(
    mayWrite: () => boolean,
    snapshot: (reason: SnapshotReason) => Promise<unknown>,
  ): Promise<void> {
    if (!mayWrite() || this.outdated().length === 0) return
    const survivors = await this.#findSurvivors()
    // Survivors must be adopted before their time runs out, however long the others take to stop.
    if (mayWrite()) for (const user of survivors) this.#open(user)
    const outdated = this.outdated()
    if (outdated.length === 0) return
    await this.close(closeReasons.version, outdated)
    const reason = this.#snapshotReasonFor(outdated)
    if (reason !== undefined) await snapshot(reason)
    if (mayWrite()) for (const user of outdated) this.#open(user)
  }

  async #settleStrays(): Promise<void> {
    const versions = this.#users.versionsOf(this.#name)
    try {
      await this.#users.settleStrays?.(this.#name, this.#gate)
      this.#dockerOutage = undefined
    } catch (error) {
      const isOutage = error instanceof FndError && error.code === 'docker-unavailable'
      const sinceMs = this.#dockerOutage?.sinceMs ?? this.#now()
      this.#dockerOutage = isOutage ? { versions, error, sinceMs } : undefined
      throw error
    }
  }

  #commandUsers(): Set<string> {
    return new Set([...this.runningCommands].flat())
  }

  #open(user: string): void {
    const version = this.#users.versionsOf(this.#name).get(user)
    this.#lastVersions.set(user, version)
    assert(this.#gate.versionOf(user) === undefined, 'two versions never share a volume')
    this.#gate.open(user, version)
  }

  #snapshotReasonFor(outdated: readonly string[]): SnapshotReason | undefined {
    const wanted = this.#users.versionsOf(this.#name)
    const replaced = outdated.filter(
      user => ![undefined, wanted.get(user)].includes(this.#lastVersions.get(user)),
    )
    if (replaced.length === 0) return undefined
    const areReleased = replaced.every(
      user => wanted.has(user) && wanted.get(user) === this.releasedVersions.get(user),
    )
    for (const user of replaced) this.releasedVersions.delete(user)
    return areReleased ? routine : 'rollout'
  }

  /** The users whose containers have survived a restart of fnd, and have the wanted version. */
  async #findSurvivors(): Promise<string[]> {
    const [name, gate, users] = [this.#name, this.#gate, this.#users]
    if (this.hasOpened || users.settleStrays === undefined) return []
    const before = users.versionsOf(name)
    await this.#settleStrays()
    const after = users.versionsOf(name)
    return gate.users
      .filter(user => !this.#commandUsers().has(user))
      .filter(user => gate.isUsedBy(user) && before.get(user) === after.get(user))
  }
}
