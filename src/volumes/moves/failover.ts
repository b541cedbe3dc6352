/** The leader's part in `--volume-failover`: asking the voters before it gives up a home. */

import { ignoreOperational } from '../../base/errors.ts'
import * as is from '../../base/shape.ts'
import { inHead } from '../../cluster/link/formats.ts'
import { PeerMethod } from '../../cluster/link/peer-method.ts'
import type { Volume } from '../../model/volumes/volume.ts'
import { type Contact, contacts, isLostToMajority } from '../decide.ts'
import type { VolumeDeps } from '../deps.ts'
import { lastSnapshotText } from '../messages/texts.ts'
import type { VolumeView } from '../view.ts'

const contactMethod = new PeerMethod('volume.contact', {
  request: inHead(is.object({ node: is.positive })),
  response: inHead(is.literal(...contacts)),
  timeoutMs: 2000,
})

/** Keeps leadership from passing around quickly when no voter reaches all homes. */
const transferEveryMs = 60_000

export class Failover {
  readonly #deps: VolumeDeps
  readonly #view: VolumeView
  #transferredMs = -Infinity

  constructor(deps: VolumeDeps, view: VolumeView) {
    this.#deps = deps
    this.#view = view
    deps.cluster.handlers.register({
      calls: contactMethod.serve(({ node }) => view.contactWith(node)),
    })
  }

  /** Takes the step if a majority has lost the home, and resolves with whether it has. */
  async take(step: 'fence' | 'fail-over', volume: Volume, to: number): Promise<boolean> {
    const { voters } = this.#deps.cluster.store.member.status().confState
    const found = await Promise.all(voters.map(voter => this.#ask(voter, volume.home)))
    if (!isLostToMajority(found)) {
      const successor = voters[found.indexOf('connected')]
      if (successor !== undefined) this.#transferLeadership(successor, volume)
      return false
    }
    if (step === 'fence') await this.#view.change(volume, { do: 'fence' })
    else await this.#failOver(volume, to)
    return true
  }

  async #ask(voter: number, home: number): Promise<Contact | undefined> {
    const { nodeId, peers } = this.#deps.cluster
    const view = this.#view
    if (voter === nodeId) return view.contactWith(home)
    if (!view.isConnected(voter)) return undefined
    try {
      return await contactMethod.call(peers, voter, { node: home })
    } catch (error) {
      return ignoreOperational(error)
    }
  }

  /** A home renews its lease through the leader, so it can serve under a leader that reaches it. */
  #transferLeadership(to: number, { name }: Volume): void {
    const { cluster, log } = this.#deps
    const nowMs = cluster.clock.monotonicMs()
    if (to === cluster.nodeId || nowMs - this.#transferredMs < transferEveryMs) return
    this.#transferredMs = nowMs
    log.warn({ volume: name, to }, 'transferring leadership to a node that reaches a volume')
    cluster.store.member.transfer(to)
  }

  #failOver(volume: Volume, to: number): Promise<void> {
    const { cluster, auditLimits } = this.#deps
    const view = this.#view
    const atMs = cluster.clock.nowMs()
    const [app = '', object = ''] = volume.name.split('/')
    const outcome = volume.isSaved
      ? 'nothing was lost'
      : `${lastSnapshotText(volume, atMs)}, and later writes were left behind`
    const audit = {
      ...auditLimits,
      atMs,
      actor: 'fnd',
      address: '',
      nodeId: cluster.nodeId,
      action: 'volume.failover',
      app,
      object,
      summary: `from ${view.nodeText(volume.home)} to ${view.nodeText(to)}; ${outcome}`,
    }
    return view.change(volume, { do: 'fail-over', to }, audit)
  }
}
