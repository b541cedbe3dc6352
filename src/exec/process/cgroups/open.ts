/** Opens the version of cgroups that the host has. */

import { ownGroup, readOrEmpty } from '../../../linux/own-cgroups.ts'
import type { Cgroups } from './cgroup.ts'
import { NotDelegatedError } from './delegation.ts'
import { isRefusal } from './files.ts'
import { openV1 } from './v1.ts'
import { openV2 } from './v2.ts'

/** `name` is the same at every start on one data directory. */
export function openCgroups(
  name: string,
  onNotDelegated?: (detail: string) => void,
): { cgroups: Cgroups | undefined; refusal: string } {
  const memory = ownGroup('memory', readOrEmpty)
  const pids = ownGroup('pids', readOrEmpty)
  const cpu = ownGroup('cpu', readOrEmpty)
  try {
    if (memory?.version === 1 || pids?.version === 1) {
      return { cgroups: openV1({ memory, pids, cpu }, name), refusal: '' }
    }
    if (memory !== undefined) return { cgroups: openV2(memory, name), refusal: '' }
    return { cgroups: undefined, refusal: 'no cgroup hierarchy is mounted' }
  } catch (cause) {
    if (cause instanceof NotDelegatedError) onNotDelegated?.(cause.message)
    else if (!isRefusal(cause)) throw cause
    return { cgroups: undefined, refusal: `cannot create cgroups: ${cause.message}` }
  }
}
