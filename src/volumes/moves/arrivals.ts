/** The target node's part in a move: building the directory while the old home still serves. */
import { FndError } from '../../base/errors.ts'
import { Serial } from '../../base/serial.ts'
import * as is from '../../base/shape.ts'
import { resolvesWithin } from '../../base/time/wait.ts'
import { operationalError } from '../../cluster/files/kind.ts'
import { inHead } from '../../cluster/link/formats.ts'
import { PeerMethod } from '../../cluster/link/peer-method.ts'
import type { Volume } from '../../model/volumes/volume.ts'
import type { VolumeDeps } from '../deps.ts'
import type { VolumeView } from '../view.ts'

const waitMs = 1000

/** Responds with whether the copy is ready. The home polls until it is. */
const stageMethod = new PeerMethod('volume.stage', {
  request: inHead(is.object({ name: is.text, number: is.positive })),
  response: inHead(is.boolean),
  timeoutMs: 15_000,
})

interface Arrival {
  readonly lock: Serial
  job?: { readonly root: string; readonly done: Promise<void> } | undefined
}

export class Arrivals {
  readonly #deps: VolumeDeps
  readonly #view: VolumeView
  readonly #all = new Map<string, Arrival>()

  constructor(deps: VolumeDeps, view: VolumeView) {
    this.#deps = deps
    this.#view = view
    deps.cluster.handlers.register({
      calls: stageMethod.serve(({ name, number }) => this.#poll(name, number)),
    })
  }

  /** Has a node build a snapshot, and resolves with whether it has finished. */
  stageOn(to: number, name: string, number: number): Promise<boolean> {
    const { nodeId, peers } = this.#deps.cluster
    return to === nodeId ? this.#poll(name, number) : stageMethod.call(peers, to, { name, number })
  }

  /** Creates the directory of the volume's epoch from its last snapshot. */
  install(volume: Volume): Promise<void> {
    const { disk } = this.#deps
    const snapshot = volume.last && this.#view.snapshot(volume, volume.last.number)
    this.#arrivalOf(volume.id).job = undefined
    return this.#withLock(volume.id, async () => {
      if (snapshot !== undefined) await disk.stage(volume.id, snapshot)
      // An earlier move may have left a staged copy, if replacing the member interrupted it.
      else disk.unstage(volume.id)
      await disk.install(volume)
    })
  }

  /** Deletes the copies of moves that were given up. */
  sweep(): void {
    const { cluster, disk } = this.#deps
    for (const [id, arrival] of this.#all) {
      if (arrival.job === undefined) continue
      const volume = this.#view.all().find(one => one.id === id)
      if ((volume?.phase === 'arriving' ? volume.home : volume?.move?.to) === cluster.nodeId)
        continue
      arrival.job = undefined
      void arrival.lock.run(async () => disk.unstage(id))
    }
  }

  async #poll(name: string, number: number): Promise<boolean> {
    const { cluster, disk, users } = this.#deps
    await cluster.readBarrier.linearize()
    const volume = this.#view.get(name)
    if (volume?.move?.to !== cluster.nodeId) throw new FndError('volume-changed')
    const snapshot = this.#view.snapshot(volume, number)
    const arrival = this.#arrivalOf(volume.id)
    if (arrival.job?.root !== snapshot.root) {
      const done = this.#withLock(volume.id, async () => {
        if (volume.home !== cluster.nodeId) await users.prepare(name)
        await disk.stage(volume.id, snapshot)
        if (volume.home !== cluster.nodeId) disk.checkRoom?.()
      })
      arrival.job = { root: snapshot.root, done }
    }
    return resolvesWithin(cluster.clock, arrival.job.done, waitMs)
  }

  #withLock(id: string, task: () => Promise<void>): Promise<void> {
    return this.#arrivalOf(id).lock.run(() =>
      task().catch(cause => {
        this.#deps.disk.unstage(id)
        throw operationalError(cause, 'volume-failed')
      }),
    )
  }

  #arrivalOf(id: string): Arrival {
    return this.#all.getOrInsertComputed(id, () => ({ lock: new Serial() }))
  }
}
