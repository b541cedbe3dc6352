/** What a sandboxed process is started with, and what its host offers. */
import type { StartSpec } from '../../driver.ts'
import type { DirectoryWatches } from '../../files/directory-watches.ts'
import { type FileUse, openFilesMaxFor } from '../../instances/open-files.ts'
import type { Cgroups } from '../cgroups/cgroup.ts'
import type { Reaper } from '../child.ts'
import type { Identities, Named } from '../identity.ts'
import { type PidsFacts, pidsLimitOn } from '../limits/pids-limit.ts'
import type { ChildLimits, ChildSpec, Sandbox } from '../sandbox.ts'
import type { Stdio } from '../stdio.ts'
import type { UidRange } from '../uids.ts'

export interface ProcessHost {
  readonly sandbox: Sandbox
  readonly cgroups: Cgroups | undefined
  readonly uids: UidRange
  readonly identities: Identities
  readonly reaper: Reaper
  readonly limits: Omit<ChildLimits, 'pidsMax'>
  readonly pids: PidsFacts
  /** Watches the files in which cgroups count refused forks. */
  readonly pidsWatches: DirectoryWatches
  /** The most open files that fnd can allow a child. */
  readonly openFilesHardMax: number
  /** Where socket directories are created at level `process`. */
  readonly socketsDir: string
}

/** Determines a process's share of the CPU, its limit on processes, and what it can connect to. */
export type Owner = Named & Pick<StartSpec, 'appId' | 'milliCpus' | 'appNetwork' | 'service'>

export interface ProcessSpec
  extends Pick<ChildSpec, 'path' | 'argv' | 'cwd' | 'fnDir' | 'network' | 'mounts' | 'tools'>,
    FileUse {
  /** Unique among the running processes. Short, because it is part of a socket's path. */
  readonly name: string
  /** FN_LISTENER is added. */
  readonly env: Readonly<Record<string, string>>
  /** Undefined for a spare runtime, whose function is not known yet. */
  readonly memoryBytesMax: number | undefined
  /** Also undefined for a spare runtime. */
  readonly owner: Owner | undefined
  /** Whether the process is a runtime, which receives its job on stdin and shares `tickets`. */
  readonly hasStdin: boolean
  /** Whether the process may listen on ports, which are then remapped to avoid collisions. */
  readonly mayListen?: boolean
  /** Whether the first process may be only a shell, so that the others need SIGTERM too. */
  readonly isShell?: boolean
  /** Whether descriptor 3 of the process is a pipe that ends only when fnd exits. */
  readonly hasLifeline?: boolean
  readonly stdio?: Stdio | undefined
  /** One of `oomScores`; absent: that of an instance. */
  readonly oomScore?: number
  /** The uid that owns the function's volume, which all processes of the function share. */
  readonly sharedUid?: number | undefined
  /** A port that the process may listen on without remapping. */
  readonly freePort?: number | undefined
}

export function openFilesMaxOn(host: ProcessHost, use: FileUse = {}): number {
  return Math.min(openFilesMaxFor(use, host.limits.openFilesMax), host.openFilesHardMax)
}

/** A spare is already running, so it keeps its network and the limits that no cgroup enforces. */
export function fitsSpare(host: ProcessHost, spec: StartSpec): boolean {
  const { pids } = host
  const needsMoreFiles = openFilesMaxOn(host, spec) > host.limits.openFilesMax
  const needsOtherRlimit =
    pids.enforcedBy === 'rlimit' && pidsLimitOn(pids, spec).max !== pidsLimitOn(pids).max
  return spec.network === 'host' && !needsMoreFiles && !needsOtherRlimit
}
