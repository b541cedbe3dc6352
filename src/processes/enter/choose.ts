/** Decides which container a command enters. Pure. */

/** What a node reports about one of its containers of the version that serves. */
export interface Candidate {
  readonly isReady: boolean
  /** The container's node is drained or stopping, so the container is about to be stopped. */
  readonly isLeaving: boolean
  readonly createdMs: number
}

/** The oldest wins among equals, so that one command finds the files of the one before it. */
export function bestOf<T extends Candidate>(candidates: readonly T[]): T | undefined {
  return candidates.toSorted(
    (a, b) =>
      Number(b.isReady) - Number(a.isReady) ||
      Number(a.isLeaving) - Number(b.isLeaving) ||
      a.createdMs - b.createdMs,
  )[0]
}
