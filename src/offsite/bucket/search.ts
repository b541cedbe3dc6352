/** Finds another point that has what one has lost. */
import type { Loss } from '../../backup/losses.ts'
import { type BackupFile, bundleHashOf, gapsOf, isTreePart } from '../../store/snapshot/backup.ts'
import { pathOfSection, statePath } from '../../store/snapshot/sections.ts'
import type { PointName } from './names.ts'
import { mapAhead, type Point, type Repository } from './repository.ts'

/**
 * The newest of the points that has it; without a `loss`, one that has lost nothing. Its objects
 * are not downloaded, so it goes by their sizes and by those that are known to be `damaged`.
 */
export async function findPointWith(
  repository: Repository,
  points: readonly PointName[],
  damaged: ReadonlySet<string>,
  loss?: Loss,
): Promise<PointName | undefined> {
  const stored = await repository.bucket.list('objects/')
  const reads = mapAhead(points.toReversed(), async one => ({
    one,
    point: await repository.readPoint(one.name),
  }))
  for await (const { one, point } of reads) {
    if (typeof point === 'string') continue
    const isIntact = ({ sha256 }: Pick<BackupFile, 'sha256'>) =>
      point.objects[sha256]?.every(
        ({ name, bytes }) => stored.get(name) === bytes && !damaged.has(name),
      )
    if ((loss ? filesWith(point, loss) : point.head.files)?.every(isIntact)) return one
  }
  return undefined
}

/** The newest of the points that was not saved without it. It may be from before it existed. */
export async function findPointBeforeLoss(
  repository: Repository,
  points: readonly PointName[],
  loss: Loss,
): Promise<PointName | undefined> {
  for (const one of points.toReversed()) {
    const point = await repository.readPoint(one.name)
    if (typeof point !== 'string' && (one.isComplete || !mayLack(point, loss))) return one
  }
  return undefined
}

function mayLack(point: Point, loss: Loss): boolean {
  const { missing, gapsByApp } = point.head
  if (loss.kind === 'code') return missing.includes(loss.hash)
  if (loss.kind !== 'volume') return false
  if (filesWith(point, loss)?.every(({ sha256 }) => sha256 in point.objects)) return false
  return gapsByApp === undefined || Object.hasOwn(gapsByApp, loss.name.split('/')[0] ?? '')
}

/** Undefined if the point never had it. */
function filesWith(point: Point, loss: Loss): Pick<BackupFile, 'sha256'>[] | undefined {
  const { files } = point.head
  const inFolder = (folder: string) => files.filter(({ path }) => path.startsWith(folder))
  switch (loss.kind) {
    case 'volume': {
      // A point of release 0.5.0 does not say which packs belong to which volume.
      if (point.volumes === undefined)
        return gapsOf(point.head).length === 0 ? orNone(inFolder('packs/')) : undefined
      return orNone(Object.keys(point.volumes[loss.id]?.packs ?? {}).map(sha256 => ({ sha256 })))
    }
    case 'code': {
      const at = files.findIndex(file => bundleHashOf(file) === loss.hash)
      const own = files[at]
      // A tree may need files of those before it.
      return own && (isTreePart(own) ? files.slice(0, at + 1).filter(isTreePart) : [own])
    }
    case 'redis':
    case 'queue': {
      const path = point.format === 1 ? statePath : pathOfSection(loss.kind)
      return orNone(files.filter(file => file.path === path))
    }
    case 'bodies':
      return orNone(inFolder('bodies/'))
  }
}

function orNone<T>(files: T[]): T[] | undefined {
  return files.length === 0 ? undefined : files
}
