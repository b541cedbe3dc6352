/** What a deploy does about the `VOLUME` paths of an image: it records, reports or refuses them. */

import { CliError } from '../../../base/cli-error.ts'
import {
  type DeclaredVolumes,
  imageVolumeWarnings,
  uncoveredVolumes,
  whyVolumeIsHidden,
} from '../../../model/images/volumes.ts'
import type { Annotations } from '../../../model/objects.ts'
import { isMountTarget } from '../../../model/settings/container-setting-types.ts'
import { functionSettings } from '../../../model/settings/function-settings.ts'
import { readSettings } from '../../../model/settings/setting.ts'
import { fnSettings } from '../../../model/settings/settings.ts'
import {
  imageVolumesSetting,
  keepImageVolumesSetting,
  volumeSettings,
} from '../../../model/volumes/volume-settings.ts'
import type { Session } from '../../session.ts'
import { percentOf } from '../flags/code-options.ts'
import type { BuiltFn, DeployOptions } from '../types.ts'

/** A migration has marked the services from the time when no deploy kept a `VOLUME` unasked. */
const discardsMarker = 'fnd-deploy/discards-image-volumes'
const markerSince = 13

export class ImageVolumes {
  areKept: boolean
  /** Nobody has chosen, so the deploy turns `keep-image-volumes` on if the image needs it. */
  readonly mayBeKept: boolean
  /** Why the service cannot have a volume, or would share it among its instances. */
  readonly #obstacle: string | undefined
  readonly #named: readonly string[]
  readonly #tmpfs: readonly string[]
  /** The paths at which the project mounts files. */
  readonly #files: readonly string[]
  /** The `VOLUME` paths. They are those of the last deploy until this one has seen the image. */
  #declared: readonly string[] | undefined

  constructor({ client }: Session, built: BuiltFn, options: DeployOptions) {
    const { existing, annotations: sent, mountedFiles } = built
    const { prune } = options
    const stored = existing.fn?.annotations ?? {}
    const all = Object.entries({ ...(!prune && stored), ...sent })
    const annotations = Object.fromEntries(
      all.map(([key, value]) => [key, JSON.stringify(value || null)]),
    )
    const { keepsImageVolumes, namedMounts = [] } = volumeSettings(annotations)
    const known: Record<string, boolean> = Object(stored[imageVolumesSetting])
    const isOpen = !(keepImageVolumesSetting in sent) && !(discardsMarker in stored)
    const chosen = stored[keepImageVolumesSetting]
    this.mayBeKept =
      isOpen &&
      (prune || chosen === undefined) &&
      mayBeService(built) &&
      client.clusterVersion >= markerSince
    // A pruning deploy must not take the volume from a service that has got it by default.
    this.areKept = keepsImageVolumes || (this.mayBeKept && chosen === true)
    this.#obstacle = obstacleOf(annotations, options)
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
    if (!this.areKept) return {}
    const setting = this.mayBeKept && { [keepImageVolumesSetting]: true }
    if (this.#declared === undefined) return { ...setting }
    const entries = this.#declared.toSorted().map(path => [path, !this.#files.includes(path)])
    return { ...setting, [imageVolumesSetting]: Object.fromEntries(entries) }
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
    const [unkept] = uncoveredVolumes({ ...declared, volumes }, paths).filter(isMountTarget)
    if (unkept !== undefined && this.mayBeKept) {
      if (this.#obstacle !== undefined) {
        throw new CliError(
          'usage',
          `${image}: its VOLUME ${unkept} needs a volume, but ${this.#obstacle}`,
          {
            hint: 'if those files may be lost, pass --no-keep-image-volumes; otherwise --keep-image-volumes',
          },
        )
      }
      this.areKept = true
      return
    }
    for (const text of imageVolumeWarnings({ ...declared, volumes }, paths))
      terminal.note(`warning: ${image}: ${text}`)
  }
}

/** The mode `detect` for a stored image means that it has run as a function so far. */
function mayBeService({ code, existing }: BuiltFn): boolean {
  const mode = 'plan' in code ? code.plan?.mode : undefined
  return mode === 'service' || (mode === 'detect' && existing.fn === undefined)
}

function obstacleOf(annotations: Annotations, options: DeployOptions): string | undefined {
  if ((percentOf(options) ?? 100) < 100) return 'a service with a volume has no canaries'
  const { instancesMin = 0, instancesMax = 0 } = fnSettings(annotations)
  const { instanceCount = 0 } = readSettings(functionSettings.service, annotations)
  const count = Math.max(instancesMin, instancesMax, instanceCount)
  return count > 1 ? `its ${count} instances would share those files on one node` : undefined
}
