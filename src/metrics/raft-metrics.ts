/** Metrics of the Raft group and its traffic, named after etcd's. */

import type { RaftRecorder } from './raft-recorder.ts'
import { type Row, registerRows, type Sample, type SeriesRegistry } from './series.ts'
import type { BundleStats, RaftPeerStats, RaftStats } from './sources.ts'

export const raftRows: readonly Row<RaftStats>[] = [
  ['fnd_raft_term', raft => raft.term],
  ['fnd_raft_is_leader', raft => Number(raft.isLeader)],
  ['fnd_raft_has_leader', raft => Number(raft.hasLeader)],
  ['fnd_raft_is_voter', raft => Number(raft.isVoter)],
  ['fnd_raft_commit_index', raft => raft.commitIndex],
  ['fnd_raft_applied_index', raft => raft.appliedIndex],
  ['fnd_raft_last_index', raft => raft.lastIndex],
  ['fnd_raft_apply_lag', raft => Math.max(0, raft.commitIndex - raft.appliedIndex)],
  ['fnd_raft_log_entries', raft => raft.logEntries],
]

const recorderRows: readonly Row<RaftRecorder>[] = [
  ['fnd_raft_leader_changes_total', stats => stats.leaderChanges],
  ['fnd_raft_election_timeouts_total', stats => stats.electionTimeouts],
  ['fnd_raft_proposals_pending', stats => stats.pending],
  ['fnd_raft_proposals_committed_total', stats => stats.proposals.committed],
  ['fnd_raft_applied_entries_total', stats => stats.appliedEntries],
  ['fnd_raft_slow_fsyncs_total', stats => stats.slowFsyncs],
  ['fnd_raft_slow_applies_total', stats => stats.slowApplies],
  ['fnd_raft_disk_full_total', stats => stats.diskFulls],
  ['fnd_raft_snapshot_last_bytes', stats => stats.lastSnapshotBytes],
]

export const bundleRows: readonly Row<BundleStats>[] = [
  ['fnd_bundles_sent_total', stats => stats.sentTotal],
  ['fnd_bundles_sent_bytes_total', stats => stats.sentBytesTotal],
  ['fnd_bundle_send_failures_total', stats => stats.sendFailuresTotal],
  ['fnd_bundles_fetched_total', stats => stats.fetchedTotal],
  ['fnd_bundles_fetched_bytes_total', stats => stats.fetchedBytesTotal],
  ['fnd_bundle_fetch_failures_total', stats => stats.fetchFailuresTotal],
  ['fnd_bundles_missing', stats => stats.missing],
  ['fnd_bundle_calls_held', stats => stats.callsHeld],
]

/** Registers the driver's metrics, which exist before the other sources do. */
export function registerRecorder(registry: SeriesRegistry, recorder: RaftRecorder): void {
  registerRows(registry, recorderRows, () => recorder)
  registry.add({
    name: 'fnd_raft_proposals_failed_total',
    *samples(): Generator<Sample> {
      for (const [reason, value] of Object.entries(recorder.proposals)) {
        if (reason !== 'committed') yield { value, labels: { reason } }
      }
    },
  })
  registerSnapshots(registry, recorder)
  registerLongest(registry, recorder)
  for (const [name, buckets] of [
    ['fnd_raft_fsync_seconds', recorder.fsyncMs],
    ['fnd_raft_apply_seconds', recorder.applyMs],
    ['fnd_raft_snapshot_seconds', recorder.snapshotMs],
  ] as const) {
    const samples = () => buckets.samples(name, noLabels, 0.001)
    registry.add({ name, samples })
  }
  registry.add({
    name: 'fnd_raft_rtt_seconds',
    *samples(): Generator<Sample> {
      for (const [peer, buckets] of recorder.rttMs) {
        yield* buckets.samples('fnd_raft_rtt_seconds', { peer: String(peer) }, 0.001)
      }
    },
  })
}

export function registerPeers(
  registry: SeriesRegistry,
  source: () => readonly RaftPeerStats[],
): void {
  registry.add({
    name: 'fnd_raft_peers_connected',
    samples: () => [{ value: source().filter(({ isConnected }) => isConnected).length }],
  })
  const rows: readonly Row<RaftPeerStats, number | undefined>[] = [
    ['fnd_raft_peer_connected', peer => Number(peer.isConnected)],
    ['fnd_raft_peer_match_lag', peer => peer.matchLag],
    ['fnd_raft_messages_dropped_total', peer => peer.droppedTotal],
  ]
  for (const [name, read] of rows) {
    registry.add({
      name,
      *samples(): Generator<Sample> {
        for (const peer of source()) {
          const value = read(peer)
          if (value !== undefined) yield { value, labels: { peer: String(peer.id) } }
        }
      },
    })
  }
}

const noLabels = {}

function registerSnapshots(registry: SeriesRegistry, recorder: RaftRecorder): void {
  registry.add({
    name: 'fnd_raft_snapshots_total',
    *samples(): Generator<Sample> {
      for (const [event, { count }] of Object.entries(recorder.snapshots)) {
        yield { value: count, labels: { event } }
      }
    },
  })
  registry.add({
    name: 'fnd_raft_snapshot_bytes_total',
    *samples(): Generator<Sample> {
      for (const [event, { bytes }] of Object.entries(recorder.snapshots)) {
        yield { value: bytes, labels: { event } }
      }
    },
  })
}

function registerLongest(registry: SeriesRegistry, recorder: RaftRecorder): void {
  const rows = [
    ['fnd_raft_heartbeat_gap_seconds', recorder.heartbeatGaps],
    ['fnd_raft_stall_seconds', recorder.stalls],
  ] as const
  for (const [name, longest] of rows) {
    registry.add({
      name,
      samples: () => [
        { value: longest.longest / 1000, labels: { since: 'start' } },
        { value: longest.recent(recorder.nowMs) / 1000, labels: { since: 'minute' } },
      ],
    })
  }
}
