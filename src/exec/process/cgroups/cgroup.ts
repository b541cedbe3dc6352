/**
 * Limits memory and process count, and shares the CPU among apps, with cgroups of version 1 or 2.
 * An instance's cgroups are below fnd's own, so limits on fnd apply to its functions too. If the
 * host does not let fnd create cgroups, the caller polls memory use instead.
 */

export interface Cgroup {
  /** Moves a process in, unless it has exited. */
  join(pid: number): Promise<void>
  /**
   * Gives `spawn` the `cgroup.procs` files, to which its child writes `0` to move itself in. The
   * event loop waits for that child until it execs, so busy neighbours must not delay it.
   */
  spawnInside<T>(spawn: (procsFiles: readonly string[]) => T): T
  /** Moves the processes of a spare runtime's group below the group of an app. */
  moveToApp(appId: string): Promise<void>
  limitMemory(bytes: number): void
  limitPids(max: number): void
  /** How often a limit on processes has refused a fork or a thread. */
  refusedForks(): number
  /** The file for which inotify reports a change of `refusedForks`. */
  readonly pidsEventsPath: string | undefined
  /** In microseconds per `cpuPeriodUs`; undefined lifts the limit. */
  limitCpu(quotaUs: number | undefined): void
  /** How often the OOM killer killed a process of the group. */
  outOfMemoryKills(): number
  /** False if such kills were due to a limit above the group, or to the machine's memory. */
  hasReachedLimit(): boolean
  /** Anonymous and shared memory in use, which includes files in a tmpfs. */
  memoryBytes(): number
  /** Removes the group, whose processes must have exited. */
  remove(): Promise<void>
}

/** Whether apps have equal CPU weights. */
export type CpuSharing =
  | {
      /** Completes the sentence "fnd's is ...". */
      readonly fndWeight: string
      readonly hasLimits: boolean
    }
  | { readonly refusal: string }

export interface Cgroups {
  readonly hasMemory: boolean
  readonly hasPids: boolean
  readonly cpu: CpuSharing
  /** A total that includes the `memoryBytes` of all groups; 0 if the kernel keeps none. */
  memoryBytes(): number
  /** `appId` is undefined for a spare runtime. */
  create(name: string, pidsMax: number, appId: string | undefined): Promise<Cgroup>
  /** Kills the processes that earlier instances left, and removes their groups. */
  sweep(): Promise<void>
  /** Removes what is left; all instances must have exited. */
  remove(): Promise<void>
}
