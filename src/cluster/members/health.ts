/** How long each node was silent, and for how long it was well: pure bookkeeping over samples. */
import type { NodeId } from '../../raft/types.ts'
import type { NodeHealth } from './autopilot.ts'

interface Track {
  heardMs: number
  /** Since when it was healthy in every sample. */
  healthySinceMs: number | undefined
}

export class HealthTracker {
  readonly #healthyWithinMs: number
  readonly #tracks = new Map<NodeId, Track>()

  /** Silence up to which a node counts as healthy. */
  constructor(healthyWithinMs: number) {
    this.#healthyWithinMs = healthyWithinMs
  }

  /**
   * `heard` says when each node was last heard. One that never was counts as heard at its first
   * sample, so that no node is declared dead before it had time to connect.
   */
  sample(heard: ReadonlyMap<NodeId, number | undefined>, nowMs: number): void {
    for (const id of this.#tracks.keys()) if (!heard.has(id)) this.#tracks.delete(id)
    for (const [id, heardMs] of heard) {
      const track = this.#tracks.get(id) ?? { heardMs: nowMs, healthySinceMs: undefined }
      if (heardMs !== undefined) track.heardMs = Math.max(track.heardMs, heardMs)
      const isHealthy = heardMs !== undefined && nowMs - heardMs <= this.#healthyWithinMs
      track.healthySinceMs = isHealthy ? (track.healthySinceMs ?? nowMs) : undefined
      this.#tracks.set(id, track)
    }
  }

  /** A node that was never sampled counts as silent forever. */
  of(id: NodeId, lag: number, nowMs: number): NodeHealth {
    const track = this.#tracks.get(id)
    if (track === undefined) {
      return { silentMs: Number.POSITIVE_INFINITY, healthyForMs: undefined, lag }
    }
    const { heardMs, healthySinceMs } = track
    return {
      silentMs: Math.max(0, nowMs - heardMs),
      healthyForMs: healthySinceMs === undefined ? undefined : nowMs - healthySinceMs,
      lag,
    }
  }

  /** A new leader begins to wait for the others: their silence before that does not count. */
  restart(nowMs: number): void {
    for (const track of this.#tracks.values()) track.heardMs = Math.max(track.heardMs, nowMs)
  }
}
