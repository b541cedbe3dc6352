/** What placement knows of a node. */

/** One node's load, as far as it matters for placing one function. */
export interface NodeCandidate {
  readonly node: number
  readonly isLocal: boolean
  /** Why the node is excluded, if it is. */
  readonly exclusion: ExclusionReason | undefined
  /** Calls that would run at once. */
  readonly free: number
  /** Unclaimed slots of the instances that are starting; negative if more calls wait. */
  readonly startingSlots: number
  readonly running: number
  readonly paused: number
  readonly hasInstances: boolean
  /** The ready instances, which are known only for a service that is spread over the nodes. */
  readonly ready: number
  readonly starting: number
  /** The node is about to stop or drain, and takes calls until others have taken over. */
  readonly isLeaving: boolean
  /** How long a further call would wait for a slot of those instances. */
  readonly waitMs: number
  /** Running the function's calls costs less than forwarding them. */
  readonly isQuick: boolean
  /** Share of its cores that is busy. */
  readonly busy: number
  /** One more instance fits without an eviction, also within the app's quota. */
  readonly hasMemory: boolean
  /** The function has its `--max-instances` there. */
  readonly isAtLimit?: boolean
  /** Idle time of the instance that would be evicted; undefined if eviction cannot make room. */
  readonly idleMs: number | undefined
}

/**
 * `lost`: disconnected. `silent`: sends no reports. `asked`: already refused this call. `unfit`:
 * lacks the function's runtime.
 */
export type ExclusionReason = 'lost' | 'silent' | 'draining' | 'refused' | 'asked' | 'unfit'
