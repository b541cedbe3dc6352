/** The operator's limits for services. Outside containers, only those on processes apply. */
import type { Reader } from './reader.ts'

export interface ServiceLimitsConfig {
  readonly pidsDefault: number
  readonly pidsMax: number
  readonly openFilesMax: number
  /** May be `Infinity`. */
  readonly lockedBytesMax: number
}

/** A service is several processes, each with the threads of its runtime. */
export const servicePidsFactor = 10
const pidsDefault = 4096

/** The defaults for functions are too low for servers, but a value that is set binds them too. */
export function readServiceLimits(read: Reader): ServiceLimitsConfig {
  const given = read.quiet()
  const pids = given.count('FND_MAX_PIDS', { fallback: 0 }) * servicePidsFactor
  return {
    pidsDefault: pids || pidsDefault,
    pidsMax: read.count('FND_MAX_SERVICE_PIDS', { min: 1, ...(pids > 0 && { fallback: pids }) }),
    openFilesMax: read.count('FND_MAX_SERVICE_OPEN_FILES', { min: 1 }),
    lockedBytesMax: given.size('FND_MAX_LOCKED_MEMORY', { fallback: 0 }) || Infinity,
  }
}
