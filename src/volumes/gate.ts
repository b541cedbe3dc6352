/**
 * Everything that mounts a volume starts through its gate, which can stop or freeze all of it. The
 * gate admits one version of each user. docs/internals/volumes.md defines the terms.
 */

import { assert, FndError } from '../base/errors.ts'
import { Serial } from '../base/serial.ts'
import type { VolumeMount, VolumeSpec, VolumeWriter } from '../exec/files/volume.ts'
import type { PlacedMount } from '../model/named-volumes/layout.ts'

export const closeReasons = {
  version: 'a deploy, restart or other change needs its volume',
  release: 'a job or release command of a deploy needs its volume',
  copy: 'files are being copied into its volume',
  removal: 'files are being removed from its volume',
  reading: 'its volume is being copied, and the disk has no room for a snapshot',
  move: 'its volume is moving to another node',
  restore: 'its volume is being restored',
  shutdown: 'its node is shutting down',
  lost: 'its node may no longer write to its volume',
  missing: 'the directory of its volume is missing',
  full: 'its volume is full; see fnd volumes',
  diskFull: 'the disk of its volume is full; see fnd volumes',
} as const

export interface GateObserver {
  /** Called after the gate has opened or closed to the user. */
  onChange(user: string): void
  /** Called just before the gate kills its writers. */
  onKill(reason: string): void
}

type MountedDir = Pick<PlacedMount, 'dir' | 'subpath' | 'isReadOnly'>

interface Admission {
  /** Undefined while the gate is closed to the user. */
  version?: string | undefined
  /** Counts the closings and kills. A pass is valid only while this stays the same. */
  closings: number
  whyClosed?: string
  /** The running writers, each with its grace period for stopping, in milliseconds. */
  readonly writers: Map<VolumeWriter, number>
}

export class VolumeGate {
  readonly #observer: GateObserver | undefined
  readonly #admissions = new Map<string, Admission>()
  readonly #mounts = new WeakMap<VolumeWriter, readonly MountedDir[]>()
  readonly #frozen = new Set<VolumeWriter>()
  /** Held by each start and each freeze, so that nothing starts during a freeze. */
  readonly #lock = new Serial()
  /** Whether anything may have written since this was last cleared. */
  wasUsed = true

  constructor(observer?: GateObserver) {
    this.#observer = observer
  }

  /** Every user that the gate has seen, including those that no longer run. */
  get users(): string[] {
    return [...this.#admissions.keys()]
  }

  /** Whether any writer, running or stopping, has not released the volume yet. */
  get hasWriters(): boolean {
    return this.#admissions.values().some(({ writers }) => writers.size > 0)
  }

  /** What the running writers have mounted. */
  get mounts(): MountedDir[] {
    return this.#writers().flatMap(writer => this.#mounts.get(writer) ?? [])
  }

  /** Whether a writer of this user has not released the volume yet. */
  isUsedBy(user: string): boolean {
    return (this.#admissions.get(user)?.writers.size ?? 0) > 0
  }

  /** The version that may run. Undefined while the gate is closed to the user. */
  versionOf(user: string): string | undefined {
    return this.#admissions.get(user)?.version
  }

  /** Why the gate was last closed to the user, as a clause that can follow "because". */
  whyClosedTo(user: string): string | undefined {
    return this.#admissions.get(user)?.whyClosed
  }

  /**
   * Admits this version of the user, or none if it is undefined. No writer is stopped, so the
   * caller must `close` the gate between two versions.
   */
  open(user: string, version: string | undefined): void {
    if (version === this.versionOf(user)) return
    this.#admissionOf(user).version = version
    this.#observer?.onChange(user)
  }

  /**
   * Returns a function that starts writers under the gate's lock. Once the gate has been closed to
   * the user, that function rejects with `volume-busy`, and kills a writer that it has just made.
   * The caller checks that the gate admits its version.
   */
  pass(user: string, graceMs: number, volume?: VolumeSpec): VolumeMount['start'] {
    const admission = this.#admissionOf(user)
    const { closings } = admission
    return start =>
      this.#lock.run(async () => {
        if (closings !== admission.closings) throw new FndError('volume-busy')
        const writer = await start()
        // An adopted container has been running all along, and `close` stops it in order.
        const isNew = !admission.writers.has(writer)
        this.add(user, writer, graceMs, volume)
        if (isNew && closings !== admission.closings) await stop(admission, writer, 0)
        return writer
      })
  }

  /** Registers a writer that is running already, so that it is frozen and stopped like others. */
  add(user: string, writer: VolumeWriter, graceMs: number, volume?: VolumeSpec): void {
    const ofPaths = volume?.paths.map(dir => ({ dir, isReadOnly: false })) ?? []
    this.#mounts.set(writer, [...ofPaths, ...(volume?.mounts ?? [])])
    const { writers } = this.#admissionOf(user)
    this.wasUsed = true
    // An adopted container is added again before each snapshot.
    if (!writers.has(writer)) void writer.released.then(() => writers.delete(writer))
    writers.set(writer, graceMs)
  }

  /** Resolves when all the user's writers have stopped. `drain` lets instances finish first. */
  async close(user: string, reason: string, drain?: () => Promise<void>): Promise<void> {
    const admission = this.#admissionOf(user)
    admission.whyClosed = reason
    this.open(user, undefined)
    await drain?.()
    admission.closings += 1
    await this.#lock.settled()
    await Promise.all(Array.from(admission.writers, one => stop(admission, ...one)))
  }

  /** Closes the gate to all users, and kills their writers without waiting for them to exit. */
  kill(reason: string): void {
    if (this.hasWriters) this.#observer?.onKill(reason)
    for (const [user, admission] of this.#admissions) {
      admission.whyClosed = reason
      admission.closings += 1
      for (const writer of admission.writers.keys()) void stop(admission, writer, 0)
      this.open(user, undefined)
    }
  }

  /** Runs a task while holding the gate's lock, so that no writer starts meanwhile. */
  withoutStarts<T>(task: () => Promise<T>): Promise<T> {
    return this.#lock.run(task)
  }

  /** Runs a task while all writers are frozen and none starts. They thaw even if it fails. */
  frozen(task: () => Promise<void>): Promise<void> {
    return this.#lock.run(async () => {
      await using _ = await this.freezeWriters()
      await task()
    })
  }

  /**
   * Freezes all writers, or those with a mount that `matches`, until the result is disposed of. The
   * caller holds the gate's lock, as a start does. Calls can be nested.
   */
  async freezeWriters(
    matches?: (mount: MountedDir) => boolean,
    isFrequent = false,
  ): Promise<AsyncDisposable> {
    assert(this.#lock.isBusy, 'writers are frozen only while none can start')
    await using thaws = new AsyncDisposableStack()
    for (const writer of this.#writers()) {
      if (this.#frozen.has(writer) || (matches && !this.#mounts.get(writer)?.some(matches)))
        continue
      thaws.use(await writer.freeze(isFrequent))
      this.#frozen.add(writer)
      thaws.defer(() => void this.#frozen.delete(writer))
    }
    return thaws.move()
  }

  #writers(): VolumeWriter[] {
    return [...this.#admissions.values()].flatMap(({ writers }) => [...writers.keys()])
  }

  #admissionOf(user: string): Admission {
    return this.#admissions.getOrInsertComputed(user, () => ({ closings: 0, writers: new Map() }))
  }
}

function stop({ whyClosed }: Admission, writer: VolumeWriter, graceMs: number): Promise<void> {
  writer.stopReason ??= whyClosed
  return writer.stop(graceMs)
}
