/** What a deploy does about the `VOLUME` paths of an image: it records, reports or refuses them. */

import { CliError } from '../../../base/cli-error.ts'
import {
  type DeclaredVolumes,
  imageVolumeWarnings,
  uncoveredVolumes,
  whyVolumeIsHidden,
} from '../../../model/images/volumes.ts'
import { functionSettings } from '../../../model/settings/function-settings.ts'
import { readSettings } from '../../../model/settings/setting.ts'
import { imageVolumesSetting, volumeSettings } from '../../../model/volumes/volume-settings.ts'
import type { Session } from '../../session.ts'
import type { BuiltFn } from '../types.ts'

export class ImageVolumes {
  readonly areKept: boolean
  readonly #named: readonly string[]
  readonly #tmpfs: readonly string[]
  /** The paths at which the project mounts files. */
  readonly #files: readonly string[]
  /** The `VOLUME` paths. They are those of the last deploy until this one has seen the image. */
  #declared: readonly string[] | undefined

  constructor({ existing, annotations: sent, mountedFiles }: BuiltFn, prune = false) {
    const stored = existing.fn?.annotations ?? {}
    const all = Object.entries({ ...(!prune && stored), ...sent })
    const annotations = Object.fromEntries(
      all.map(([key, value]) => [key, JSON.stringify(value || null)]),
    )
    const { keepsImageVolumes, namedMounts = [] } = volumeSettings(annotations)
    const known: Record<string, boolean> = Object(stored[imageVolumesSetting])
    this.areKept = keepsImageVolumes
    this.#named = namedMounts.map(({ target }) => target)
    this.#tmpfs = readSettings(functionSettings.service, annotations).tmpfs ?? []
    this.#files =
      mountedFiles === undefined
        ? Object.keys(known).filter(path => !known[path])
        : (mountedFiles?.manifest.mounts.map(({ target }) => target) ?? [])
    this.#declared = imageVolumesSetting in stored ? Object.keys(known) : undefined
  }

  get areKnown(): boolean {
    return this.#declared !== undefined
  }

  /**
   * Records for each `VOLUME` path whether it is free of mounted files. The server decides about
   * the other mounts, which can change without a deploy.
   */
  get annotations(): Record<string, unknown> {
    if (!this.areKept || this.#declared === undefined) return {}
    const entries = this.#declared.toSorted().map(path => [path, !this.#files.includes(path)])
    return { [imageVolumesSetting]: Object.fromEntries(entries) }
  }

  /** The start would refuse a hidden `VOLUME` too, but only after the service had been stopped. */
  check(
    { terminal }: Session,
    image: string,
    declared: DeclaredVolumes,
    paths: readonly string[],
  ): void {
    this.#declared = uncoveredVolumes(declared)
    if (this.areKept) return
    const volumes = uncoveredVolumes(declared, [...this.#named, ...this.#tmpfs, ...this.#files])
    const whyHidden = whyVolumeIsHidden({ ...declared, volumes }, paths, this.#named)
    if (whyHidden !== undefined) throw new CliError('failed', `${image}: ${whyHidden}`)
    for (const text of imageVolumeWarnings({ ...declared, volumes }, paths))
      terminal.note(`warning: ${image}: ${text}`)
  }
}
