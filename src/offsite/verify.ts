/** Downloads and decrypts what the kept points need: all of it, or a share. It writes nothing. */
import type { OffsiteReport } from '../model/offsite.ts'
import type { JobContext } from './job.ts'
import { afterShare, isInShare, type Share } from './shares.ts'

const objectsPerStep = 32

export async function verifyBucket(
  context: JobContext,
  isOwner: boolean,
  share?: Share,
): Promise<OffsiteReport> {
  const { cluster, thread, report, showProgress } = context
  showProgress('reading the bucket')
  // A restored cluster knows only the points of its past.
  const points = isOwner ? report.points.map(({ name }) => name) : []
  const isChosen = (name: string) => share === undefined || isInShare(share, name)
  const damaged = report.damaged.filter(name => !isChosen(name))
  // The newest point is the one that a restore would use.
  const rereads = report.points
    .map(({ name }) => name)
    .filter((name, at, all) => isChosen(name) || at === all.length - 1)
  let inventory = await context.survey({ points, damaged, rereads })
  const objects = (await thread.call('usedObjects')).filter(([name]) => isChosen(name))
  const totalBytes = objects.reduce((sum, [, bytes]) => sum + bytes, 0)
  let doneBytes = 0
  const found: string[] = []
  for (let at = 0; at < objects.length; at += objectsPerStep) {
    showProgress('verifying', doneBytes, totalBytes)
    const step = new Map(objects.slice(at, at + objectsPerStep))
    found.push(...(await thread.call('findUnreadable', [...step.keys()])))
    for (const bytes of step.values()) doneBytes += bytes
  }
  if (found.length > 0)
    inventory = await context.survey({ points, damaged: [...damaged, ...found] })
  const owner = await thread.call('findUnreadableOwner')
  const isWhole = (point: OffsiteReport['points'][number]) => !point.incompleteApps
  const intact = inventory.points.findLast(point => isWhole(point) && !point.isDamaged)
  const isNewestKept = intact !== undefined && intact.name === report.points.findLast(isWhole)?.name
  return {
    ...report,
    ...inventory,
    savedMs: isNewestKept ? report.savedMs : Math.min(report.savedMs, intact?.createdMs ?? 0),
    damaged: [...owner, ...inventory.damaged],
    ...(share && { verified: afterShare(share, cluster.clock.nowMs()) }),
  }
}
