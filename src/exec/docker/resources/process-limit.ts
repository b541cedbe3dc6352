import { processesHardMax } from '../../host/host.ts'
import type { EngineFacts } from '../daemon/engine.ts'

/** Linux's default `pid_max`. */
const processesMax = 32_768

/** RLIMIT_NPROC, if it must be set; see `ContainerPlan`. */
export function userProcessesMaxOn({ isPodman }: EngineFacts): number | undefined {
  return isPodman ? Math.min(processesHardMax(), processesMax) : undefined
}
