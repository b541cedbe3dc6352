/** What drivers need in order to mount a volume. */

import type { PlacedMount } from '../../model/named-volumes/layout.ts'
import type { Subfolders } from '../../model/named-volumes/subfolders.ts'

export interface VolumeSpec {
  readonly name: string
  readonly paths: readonly string[]
  readonly mounts?: readonly PlacedMount[]
  /** They are not part of `version`, because a running container can get further ones. */
  readonly subfolders?: Subfolders
  /** The name of the function that mounts the volume. Several functions may share one. */
  readonly user: string
  /** Specs of one function may mount the volume at the same time only if this value is equal. */
  readonly version: string
}

/** A process with its children, or a container. */
export interface VolumeWriter {
  readonly released: Promise<unknown>
  /** Set by the gate before it stops the writer. */
  stopReason?: string | undefined
  stop(graceMs: number): Promise<void>
  /** Resolves when the writer is paused. Disposing of the result resumes it. */
  freeze(isFrequent?: boolean): Promise<AsyncDisposable>
}

export interface VolumeDir {
  /** Absolute, or relative to the code's root. */
  readonly path: string
  readonly source: string
  readonly isReadOnly?: boolean
}

/** A path of a container at which something is mounted. */
export interface MountPoint {
  readonly path: string
  readonly isFile?: boolean
}

export interface VolumeMount {
  readonly dirs: readonly VolumeDir[]
  /** The owner of the files. */
  readonly uid: number
  /**
   * Every writer starts through this. `others` are its mounts besides `dirs`. Rejects with
   * `FndError` if the volume has been closed.
   */
  start<Writer extends VolumeWriter>(
    start: () => Promise<Writer>,
    others?: readonly MountPoint[],
  ): Promise<Writer>
}
