/** What `fnd doctor` says of the operator's settings on Btrfs that do not reach the volumes. */

import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { ignoreCodes } from '../base/errors.ts'
import type { Check } from '../health/checks.ts'
import { FS_COMPR_FL, FS_NOCOW_FL } from '../linux/constants.ts'
import type { Volume } from '../model/volumes/volume.ts'
import { findLimitedQuotaGroups, isOnBtrfs } from '../store/disk/btrfs.ts'
import { attributesForVolumes, attributesOf } from '../store/disk/btrfs-attributes.ts'

type NamedVolume = Pick<Volume, 'id' | 'epoch' | 'name'>

const manual = 'docs/topics/volumes.md#attributes-and-quotas-on-btrfs'

export function btrfsChecks(dataDir: string, volumes: readonly NamedVolume[] = []): Check[] {
  const volumesDir = join(dataDir, 'volumes')
  const dirs = [dataDir, volumesDir].filter(dir => existsSync(dir) && isOnBtrfs(dir))
  if (dirs.length === 0) return []
  const check = (): Check[] => [...quotaChecks(dirs), ...attributeChecks(volumesDir, volumes)]
  // Without a server, any user may run the checks. A quota group goes with its subvolume.
  return ignoreCodes(['EACCES', 'ENOENT'], check) ?? []
}

function quotaChecks(dirs: readonly string[]): Check[] {
  const groups = [...new Set(dirs.flatMap(findLimitedQuotaGroups))]
  if (groups.length === 0) return []
  return [
    {
      name: 'Btrfs quota',
      status: 'warn',
      note:
        'volumes are subvolumes, so their files do not count against the limit of the quota ' +
        `group ${groups.join(' or ')}, and can fill the whole file system`,
      hint: `to limit them, give the data directory a file system of its own; see ${manual}`,
    },
  ]
}

function attributeChecks(volumesDir: string, volumes: readonly NamedVolume[]): Check[] {
  const wanted = attributesForVolumes(volumesDir)?.flags
  if (wanted === undefined) return []
  const lacking = volumes.filter(({ id, epoch }) => {
    const dir = join(volumesDir, id, String(epoch))
    return existsSync(dir) && attributesOf(dir).flags !== wanted
  })
  if (lacking.length === 0) return []
  const letter = wanted & FS_NOCOW_FL ? 'C' : wanted & FS_COMPR_FL ? 'c' : 'm'
  const names = lacking.map(({ name }) => name).join(', ')
  return [
    {
      name: 'Btrfs attributes',
      status: 'warn',
      note: `the data directory's chattr +${letter} does not apply to these volumes: ${names}`,
      hint: `stop each service, take a snapshot and restore it; see ${manual}`,
    },
  ]
}
