/** Checks of `/readyz`, which tell load balancers whether to send calls to this node. */

import type { UpgradeGate } from '../cluster/members/upgrade-gate.ts'
import type { ExecParts } from '../exec/parts.ts'
import { type DiskSpace, freeBytesFor } from '../health/disk.ts'
import type { ReadyCheck } from '../model/warnings/health.ts'
import type { Store } from '../store/replica.ts'

/** Fails on a node that an operator has drained or is removing. */
export function membershipCheck(store: Store): ReadyCheck {
  const own = store.state.nodes().find(({ id }) => id === store.identity.nodeId)
  const name = 'membership'
  if (own?.state !== 'draining' && own?.state !== 'leaving') return { name, ok: true }
  const reason = own.state === 'leaving' ? 'the node is leaving its cluster' : 'the node is drained'
  return { name, ok: false, reason, retryAfterS: 5 }
}

/** Fails below the floor, and while a cluster of one node has not migrated its rows. */
export function upgradeChecks(gate: UpgradeGate): ReadyCheck[] {
  if (!gate.isBelowFloor && !gate.isRaiseOverdue) return []
  // Anybody can read the reason, so it names no node.
  const reason = "the cluster's version has not been raised yet; see: fnd status"
  return [{ name: 'upgrade', ok: false, reason, retryAfterS: 1 }]
}

export function diskCheck(disk: DiskSpace): ReadyCheck {
  return disk.freeBytes() >= freeBytesFor.changes
    ? { name: 'disk', ok: true }
    : { name: 'disk', ok: false, reason: 'the data directory is out of space', retryAfterS: 60 }
}

/** A node is not ready without Docker if it has functions in containers that are not stopped. */
export function dockerCheck({ docker, runner }: ExecParts): ReadyCheck {
  const { state, address, isConfigured } = docker.engine
  const hasImages = runner.pool
    .knownSpecs()
    .some(spec => !spec.isStopped && docker.driver.takes(spec.image))
  const isRequired = hasImages || (isConfigured && state.kind === 'down')
  if (state.kind === 'up' || !isRequired) return { name: 'docker', ok: true }
  const cause = state.kind === 'down' ? state.reason : `no daemon at ${address}`
  const reason = `the Docker daemon cannot be reached: ${cause}`
  return { name: 'docker', ok: false, reason, retryAfterS: 5 }
}
