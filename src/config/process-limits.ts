/** The operator's limits for the instances that run outside containers. */
import type { Reader } from './reader.ts'
import { readServiceLimits } from './service-limits.ts'

/** The limit on the processes and threads of one kind of instance. */
export interface PidsRange {
  /** The limit without `pids_limit`. */
  readonly usual: number
  /** The highest `pids_limit`. */
  readonly max: number
  readonly maxSource: 'FND_MAX_PIDS' | 'FND_MAX_SERVICE_PIDS'
}

export interface ProcessLimitsConfig {
  readonly functionPids: PidsRange
  readonly servicePids: PidsRange
  readonly openFilesMax: number
}

/** `FND_MAX_PIDS` is both the default and the maximum of functions, if the operator has set it. */
export function readProcessLimits(read: Reader): ProcessLimitsConfig {
  // The errors of these variables are reported with the limits of containers.
  const quiet = read.quiet()
  const given = quiet.count('FND_MAX_PIDS', { fallback: 0 })
  const { pidsDefault, pidsMax: max } = readServiceLimits(quiet)
  const rangeOf = (usual: number): PidsRange => ({
    usual: given > 0 ? usual : Math.min(usual, max),
    max,
    maxSource: 'FND_MAX_SERVICE_PIDS',
  })
  return {
    functionPids:
      given > 0
        ? { usual: given, max: given, maxSource: 'FND_MAX_PIDS' }
        : rangeOf(quiet.count('FND_MAX_PIDS')),
    servicePids: rangeOf(pidsDefault),
    openFilesMax: quiet.count('FND_MAX_OPEN_FILES'),
  }
}
