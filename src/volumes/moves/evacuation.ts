/** Keeps a node in the cluster until its volumes have left it. */

import { FndError } from '../../base/errors.ts'
import { sleep } from '../../base/time/wait.ts'
import type { VolumesPort } from '../../cluster/members/ports.ts'
import type { ClusterParts } from '../../cluster/parts.ts'
import type { Volume } from '../../model/volumes/volume.ts'
import type { VolumeGroups } from '../deps.ts'
import { lastSnapshotText } from '../messages/texts.ts'
import type { VolumeView } from '../view.ts'

const pollMs = 100
/** Long enough for the leader to begin a move, and to try another target after a failure. */
const stuckMs = 15_000

export class Evacuation implements VolumesPort {
  readonly #view: VolumeView
  readonly #cluster: ClusterParts
  readonly #groups: VolumeGroups | undefined

  constructor(cluster: ClusterParts, view: VolumeView, groups?: VolumeGroups) {
    this.#groups = groups
    this.#cluster = cluster
    this.#view = view
  }

  lostWith(id: number): string[] {
    const nowMs = this.#cluster.clock.nowMs()
    return this.#on(id).map(
      one => `the latest writes to the volume ${one.name} (${lastSnapshotText(one, nowMs)})`,
    )
  }

  async evacuate(id: number): Promise<void> {
    const { clock } = this.#cluster
    const view = this.#view
    await this.#groups?.moveAllOff(id)
    const startMs = clock.monotonicMs()
    const canMove = () =>
      view.isConnected(id) && view.node(id)?.state !== 'active' && view.candidates().length > 0
    while (this.#on(id).length > 0) {
      const stuck = this.#on(id).find(one => one.move === undefined || !canMove())
      if (stuck !== undefined && clock.monotonicMs() - startMs > stuckMs) {
        const reason = view.whyStuck(stuck) ?? 'no other node can take it'
        const detail = `${stuck.name} is still on ${view.nodeText(id)}, which stays drained: ${reason}`
        throw new FndError('volume-refused', { detail })
      }
      await sleep(clock, pollMs)
      await this.#cluster.readBarrier.linearize()
    }
  }

  #on(id: number): Volume[] {
    return this.#view.all().filter(({ home }) => home === id)
  }
}
