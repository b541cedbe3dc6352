/** Tracks, from samples, how long each node has been unreachable or healthy. Pure. */
import type { NodeId } from '../../raft/core/types.ts'
import type { NodeHealth } from './autopilot.ts'

interface ContactHistory {
  lastSeenMs: number
  /** Start of the current run of healthy samples. */
  healthySinceMs: number | undefined
}

export class HealthTracker {
  readonly #healthyWithinMs: number
  readonly #histories = new Map<NodeId, ContactHistory>()

  /** A node counts as healthy if its last contact is at most `healthyWithinMs` old. */
  constructor(healthyWithinMs: number) {
    this.#healthyWithinMs = healthyWithinMs
  }

  /**
   * `lastSeen` holds each node's last contact. A node without any counts as seen at its first
   * sample, so that no node is declared dead before it had time to connect.
   */
  sample(lastSeen: ReadonlyMap<NodeId, number | undefined>, nowMs: number): void {
    for (const id of this.#histories.keys()) if (!lastSeen.has(id)) this.#histories.delete(id)
    for (const [id, lastSeenMs] of lastSeen) {
      const history = this.#histories.get(id) ?? { lastSeenMs: nowMs, healthySinceMs: undefined }
      if (lastSeenMs !== undefined) history.lastSeenMs = Math.max(history.lastSeenMs, lastSeenMs)
      const isHealthy = lastSeenMs !== undefined && nowMs - lastSeenMs <= this.#healthyWithinMs
      history.healthySinceMs = isHealthy ? (history.healthySinceMs ?? nowMs) : undefined
      this.#histories.set(id, history)
    }
  }

  /** A node that was never sampled counts as unreachable forever. */
  healthOf(id: NodeId, lag: number, nowMs: number): NodeHealth {
    const history = this.#histories.get(id)
    if (history === undefined) {
      return { silentMs: Number.POSITIVE_INFINITY, healthyForMs: undefined, lag }
    }
    const { lastSeenMs, healthySinceMs } = history
    return {
      silentMs: Math.max(0, nowMs - lastSeenMs),
      healthyForMs: healthySinceMs === undefined ? undefined : nowMs - healthySinceMs,
      lag,
    }
  }

  /** Restarts the timeouts on a new leader: time without contact before that does not count. */
  restart(nowMs: number): void {
    for (const history of this.#histories.values())
      history.lastSeenMs = Math.max(history.lastSeenMs, nowMs)
  }
}
