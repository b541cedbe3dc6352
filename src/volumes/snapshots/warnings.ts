/** What `fnd status` says about the snapshots of a volume. */

import { shellWord } from '../../base/shell-word.ts'
import type { Volume } from '../../model/volumes/volume.ts'
import type { Warning } from '../../model/warnings/health.ts'
import type { Home } from '../home.ts'
import { ageText, lastSnapshotText } from '../messages/texts.ts'

export interface PauseContext {
  /** A service that mounts the volume. */
  readonly service: string
  readonly isOnBtrfs: boolean
  /** Why the files were not read from a Btrfs snapshot. */
  readonly obstacle: string | undefined
}

export function pauseWarnings(
  { snapshots: { longPause }, first }: Home,
  context: PauseContext,
): Warning[] {
  if (longPause === undefined) return []
  const { pauseMs, windowMs } = longPause
  const message =
    `the last snapshot of the volume ${first.name} froze its app ` +
    `for ${(pauseMs / 1000).toFixed(1)} s; ` +
    `with its disk, the writes of up to ${ageText(windowMs)} would be lost`
  const hint =
    `${diskAdvice(context)}, run the database as a replica group, or risk more writes for ` +
    `fewer pauses with snapshot_every: fnd fns update ${shellWord(context.service)} --snapshot-every 1h`
  return [{ code: 'volume-snapshot-slow', message, subject: first.name, hint, expected: true }]
}

function diskAdvice({ isOnBtrfs, obstacle }: PauseContext): string {
  if (!isOnBtrfs) return "put fnd's data directory on Btrfs"
  if (obstacle === undefined) return 'check the load of the machine and its disk'
  return `Btrfs could not shorten the pause, because ${obstacle}; change that`
}

export function snapshotWarnings(home: Home, volume: Volume): Warning[] {
  const { name } = volume
  const age = lastSnapshotText(volume, Date.now())
  if (home.snapshots.failure !== undefined) {
    const message = `the volume ${name} cannot be copied, and ${age}: ${home.snapshots.failure}`
    const hint = 'fnd keeps trying; check the free disk space of all nodes'
    return [{ code: 'volume-snapshot-failed', message, subject: name, hint }]
  }
  if (!home.snapshots.isOverdue || home.problem) return []
  const { atRiskMs, restMs } = home.snapshots
  const atRisk = `the writes of up to ${ageText(atRiskMs)} are at risk`
  const message = `a snapshot of the volume ${name} is overdue, so ${atRisk}; ${age}`
  const hint =
    restMs > 0
      ? `the last one froze the app for long, so the next waits ${ageText(restMs)} more; ` +
        `to take one now, run: fnd volumes snapshot ${shellWord(name)}`
      : 'wait for a slow restart or a large copy to end, or check the disks and network'
  return [{ code: 'volume-snapshot-overdue', message, subject: name, hint }]
}
