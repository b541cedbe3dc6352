/** Decides the limit on the processes and threads of an instance outside a container. Pure. */
import type { ProcessLimitsConfig } from '../../../config/process-limits.ts'
import { loweredLimitNote } from '../../../model/services/reached-limits.ts'
import type { FnSpec } from '../../driver.ts'

export interface PidsFacts extends Pick<ProcessLimitsConfig, 'functionPids' | 'servicePids'> {
  /** fnd's own hard RLIMIT_NPROC, which it cannot raise for a child. */
  readonly hostMax: number
  /** Undefined at level `process` without a pids cgroup. */
  readonly enforcedBy: 'cgroup' | 'rlimit' | undefined
}

export interface PidsLimit {
  readonly max: number
  /** What to do when the limit is reached. */
  readonly advice: string
  /** A line for the log, if the instance does not get its `pids_limit`. */
  readonly note: string | undefined
}

/** A spare runtime has no spec, and gets the default of functions. */
export function pidsLimitOn(
  facts: PidsFacts,
  { isService, service }: Pick<FnSpec, 'isService' | 'service'> = {},
): PidsLimit {
  const range = isService ? facts.servicePids : facts.functionPids
  const asked = service?.pidsLimit
  // The kernel checks RLIMIT_NPROC first, and counts only the refusals of the cgroup.
  const hostMax = facts.enforcedBy === 'cgroup' ? facts.hostMax - 1 : facts.hostMax
  const max = Math.min(asked === undefined ? range.usual : Math.min(asked, range.max), hostMax)
  const isOfHost = max === hostMax
  let note: string | undefined
  if (asked !== undefined && facts.enforcedBy === undefined) {
    note = 'pids_limit has no effect, because this node cannot limit processes; see fnd doctor'
  } else if (asked !== undefined && max < asked) {
    note = loweredLimitNote('pids_limit', max, isOfHost ? 'the host' : range.maxSource)
  }
  let advice = `raise pids_limit, up to the node's ${range.maxSource}`
  if (isOfHost) advice = "raise fnd's own limit, as with LimitNPROC in its systemd unit"
  else if (max >= range.max) advice = `raise the node's ${range.maxSource}, and pids_limit`
  return { max, advice, note }
}

/** Without a cgroup, this many instances that share a uid can each use their whole limit. */
const uidSharersMax = 16

/**
 * The RLIMIT_NPROC of a process, which counts all processes of its uid. Beside a cgroup it stays
 * out of the way, so that the cgroup counts its refusals and a spare's limit can be raised.
 */
export function uidProcessesMaxOn(facts: PidsFacts, limit: PidsLimit, sharesUid: boolean): number {
  if (facts.enforcedBy === 'cgroup') return facts.hostMax
  return Math.min(limit.max * (sharesUid ? uidSharersMax : 1), facts.hostMax)
}
