/** Reports the damaged files of one kind, and fetches good copies. */

import { every } from '../../base/faults.ts'
import { systemClock } from '../../base/time/clock.ts'
import type { DamageReports } from '../../health/damage.ts'
import type { FileDamage } from '../../store/damaged-files.ts'
import type { FileReplicator } from './replicator.ts'

export interface DamageWatch {
  readonly name: 'bundle' | 'body' | 'pack'
  readonly replicator: FileReplicator
  readonly reports: DamageReports
  /** What to do if no other node has a good copy. */
  readonly remedy: string
}

const reviewMs = 5000

export function watchDamage({ name, replicator, reports, remedy }: DamageWatch): Disposable {
  const { kind } = replicator
  const reported = new Set<string>()
  const report = (hash: string, { reason }: FileDamage) => {
    reported.add(hash)
    reports.found({
      kind: name,
      id: hash,
      name: kind.describe(hash),
      reason,
      remedy: `fnd replaces it from another node; if none has a good copy, ${remedy}`,
    })
  }
  kind.damaged.onChange((hash, damage, isRepaired) => {
    if (isRepaired) return reports.repaired(name, hash)
    report(hash, damage)
    // Later, because the node may be about to repair it from its own files.
    queueMicrotask(() => kind.damaged.has(hash) && replicator.prefetch(hash))
  })
  // A warning lasts only while something needs the file.
  return every(systemClock, 'review of damaged files', reviewMs, () => {
    for (const hash of reported) {
      if (kind.damaged.has(hash) && kind.isReferenced(hash)) continue
      reported.delete(hash)
      reports.forget(name, hash)
    }
    for (const [hash, damage] of kind.damaged.entries()) {
      if (kind.isReferenced(hash)) report(hash, damage)
    }
  })
}
