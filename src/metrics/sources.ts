/** The minimal interfaces through which the metrics read the rest of fnd. */

/** Instances by state. `wait`: not started yet, and waiting for memory or for other starts. */
export interface InstanceCounts {
  readonly wait: number
  readonly start: number
  readonly idle: number
  readonly paused: number
  readonly busy: number
}

export interface PoolStats {
  readonly memoryUsedBytes: number
  readonly memoryBytesMax: number
  /** Calls that wait for a slot, on the node. */
  readonly waiting: number
  readonly spareRuntimes: number
  readonly startsTotal: number
  readonly startFailuresTotal: number
  /** Idle instances evicted to free memory for others. */
  readonly evictionsTotal: number
  readonly instances: InstanceCounts
  /** The same by function; only functions that have instances. */
  readonly fns: Iterable<FnInstances>
}

export interface FnInstances extends InstanceCounts {
  readonly appId: string
  readonly fnId: string
  readonly image: string
}

export interface RaftStats {
  readonly term: number
  readonly commitIndex: number
  readonly appliedIndex: number
  readonly lastIndex: number
  readonly logEntries: number
  readonly isLeader: boolean
  readonly hasLeader: boolean
  readonly isVoter: boolean
}

/** Another member, as this one sees it. */
export interface RaftPeerStats {
  readonly id: number
  readonly isConnected: boolean
  /** Messages dropped because the peer was disconnected or its send buffer was full. */
  readonly droppedTotal: number
  /** Entries that the peer has not acknowledged; only the leader knows. */
  readonly matchLag: number | undefined
}

/** Figures from `ReplicatedBundles`. */
export interface BundleStats {
  readonly sentTotal: number
  readonly sentBytesTotal: number
  readonly sendFailuresTotal: number
  readonly fetchedTotal: number
  readonly fetchedBytesTotal: number
  readonly fetchFailuresTotal: number
  readonly missing: number
  /** Calls that wait for a bundle. */
  readonly callsHeld: number
}

/** Figures of the durable queue, as applied on this node. */
export interface QueueStats {
  readonly idempotencyKeys: number
  readonly waiting: number
  readonly failed: number
  readonly done: number
  readonly bytes: number
  readonly fileBytes: number
}

/** Figures from `CallOutput`. */
export interface LogStats {
  readonly heldBytes: number
  readonly diskBytes: number
  readonly droppedLinesTotal: number
  readonly linesTotal: number
  readonly discardedBytesTotal: number
  readonly followers: number
}

/** Figures from `SyslogSender`. */
export interface SyslogStats {
  /** Messages that the kernel took; syslog has no acknowledgements. */
  readonly sentTotal: number
  readonly droppedTotal: number
  /** Connections that failed or broke. */
  readonly failuresTotal: number
  readonly heldBytes: number
  readonly connections: number
}

/** Figures from `Images`. */
export interface ImageStats {
  readonly images: number
  readonly bytes: number
  readonly removed: number
  readonly pulls: number
  readonly pullFailures: number
}

/** The autoscaling hint: the recommended and the current number of nodes. */
export interface ScaleStats {
  readonly wanted: number
  readonly there: number
  /** Code of the most important reason. */
  readonly reason: string
}

/** The balancer's figures for the calls that came to this node. */
export interface BalancerStats {
  placed(): Iterable<{
    readonly where: 'here' | 'other'
    readonly why: string
    readonly calls: number
  }>
  readonly served: number
  readonly refused: number
  readonly moved: number
  readonly wayMs: number
}

/** Each source is read once per scrape. An absent source has no series. */
export interface MetricSources {
  readonly pool?: () => PoolStats
  readonly raft?: () => RaftStats
  /** Absent if there are no other nodes. */
  readonly peers?: () => readonly RaftPeerStats[]
  readonly bundles?: () => BundleStats
  readonly queue?: () => QueueStats
  readonly logs?: () => LogStats
  readonly syslog?: () => SyslogStats
  readonly images?: () => ImageStats
  readonly balancer?: () => BalancerStats
  readonly scale?: () => ScaleStats | undefined
  /** Free bytes on the data directory's file system. */
  readonly dataFreeBytes?: () => number
}
