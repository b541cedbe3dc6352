/** The source of membership changes in a simulation. */
export interface Governor {
  /** The faults have stopped: lost nodes are replaced, and no other change is started. */
  isHealing: boolean
  /** None of its proposals can still be logged. */
  readonly isIdle: boolean
  /** Unfinished work that keeps the cluster from converging. */
  readonly obstacle: string | undefined
}
