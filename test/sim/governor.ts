/** The source of membership changes in a simulation. */
export interface Governor {
  /** The faults are over: what is lost is mended, and nothing else is begun. */
  isPeaceful: boolean
  /** Nothing that it asked for may still come to be logged. */
  readonly isIdle: boolean
  /** Unfinished work that keeps the cluster from being at rest. */
  readonly obstacle: string | undefined
}
