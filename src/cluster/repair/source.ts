/** Gives a snapshot to a member that repairs itself, and fetches one. */

import { FndError } from '../../base/errors.ts'
import * as is from '../../base/shape.ts'
import { disposeAfter } from '../../base/streams/dispose-after.ts'
import { systemClock } from '../../base/time/clock.ts'
import type { NodeId, Snapshot } from '../../raft/core/types.ts'
import { framesOf } from '../../store/snapshot/frames.ts'
import type { TakenSnapshot } from '../../store/snapshot/snapshots.ts'
import type { Staging } from '../../store/snapshot/staging.ts'
import { withStallTimeout } from '../files/stream.ts'
import { inHead, nothing } from '../link/formats.ts'
import { PeerMethod } from '../link/peer-method.ts'
import { discard, PeerDownload } from '../link/peer-stream.ts'
import type { PeerHandlers, Peers } from '../link/types.ts'

export interface SourceDeps {
  /** Whether nothing is known against this node's rows. */
  readonly isIntact: () => boolean
  readonly whenApplied: (index: number) => Promise<void>
  readonly take: () => Promise<TakenSnapshot>
  /** The term in which this node leads, or 0. */
  readonly leaderTerm: () => number
}

export interface FetchedSnapshot {
  readonly snapshot: Snapshot
  /** The term in which the sender led once it had taken the snapshot, or 0. */
  readonly leaderTerm: number
}

export interface SnapshotRequest {
  readonly from: NodeId
  readonly index: number
  readonly closing: AbortSignal
}

const intactMethod = new PeerMethod('state.is-intact', {
  request: nothing({}),
  response: inHead(is.boolean),
})
const snapshotMethod = new PeerDownload('state.snapshot', {
  request: is.object({ index: is.count }),
  response: is.object({ name: is.text, bytes: is.count, leaderTerm: is.count }),
})
const stallMs = 30_000

export function sourceHandlers(deps: SourceDeps): Pick<PeerHandlers, 'calls' | 'downloads'> {
  return {
    calls: intactMethod.serve(() => deps.isIntact()),
    downloads: snapshotMethod.serve(async ({ index }) => {
      await deps.whenApplied(index)
      if (!deps.isIntact()) throw new FndError('data-damaged')
      const file = await deps.take()
      const { name, bytes } = file
      const body = disposeAfter(framesOf(file.path, 0), file)
      return { head: { name, bytes, leaderTerm: deps.leaderTerm() }, body }
    }),
  }
}

/** The reachable members that can give a snapshot. */
export async function findIntactPeers(peers: Pick<Peers, 'call' | 'states'>): Promise<NodeId[]> {
  const { responses } = await intactMethod.gather(peers, undefined)
  return responses.filter(({ value }) => value).map(({ node }) => node)
}

/** Stages a snapshot of `index` or later. Rejects with `FndError`. */
export async function fetchSnapshot(
  peers: Pick<Peers, 'download'>,
  staging: Pick<Staging, 'receive' | 'discardPart'>,
  { from, index, closing }: SnapshotRequest,
): Promise<FetchedSnapshot> {
  const { head, body } = await snapshotMethod.open(peers, from, { index })
  try {
    const offer = { name: head.name, bytes: head.bytes }
    // An earlier attempt may have left a part of the same snapshot.
    await staging.discardPart(offer.name)
    const snapshot = await staging.receive(
      offer,
      0,
      withStallTimeout(systemClock, body, stallMs, closing),
    )
    return { snapshot, leaderTerm: head.leaderTerm }
  } finally {
    discard(body)
  }
}
