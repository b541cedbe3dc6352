/**
 * Ties a container to the data directory of the fnd that started it, whatever ids that fnd had.
 *
 * The label has two marks. One stands for the directory itself, and still fits after it was
 * renamed. The other stands for its name in its parent, and fits the directory that replaces it.
 * Neither fits a copy, or the same path on another machine that shares the daemon. Later releases
 * compare the marks, so the way in which they are made must not change.
 */
import { createHash, randomUUID } from 'node:crypto'
import { existsSync, statSync } from 'node:fs'
import { basename, dirname, join } from 'node:path'
import type { ContainerInspectInfo } from 'dockerode'
import { readBootId } from '../../../linux/boot-id.ts'
import { isSystemError } from '../../../linux/errors.ts'
import { isInContainer } from '../resources/usage.ts'
import { volumePathPattern } from './survivor.ts'

export const dataDirLabel = 'fnd.io/data-dir'

function inodeOf(path: string): string | undefined {
  try {
    const { dev, ino } = statSync(path, { bigint: true })
    return `${dev}:${ino}`
  } catch (cause) {
    if (!isSystemError(cause)) throw cause
    return undefined
  }
}

/** No container outlives a boot, so the marks need not either. */
export function marksOf(dataDir: string): string {
  // A random value replaces an id that cannot be read, so that the mark matches nothing.
  const bootId = readBootId() ?? randomUUID()
  const markOf = (dir: string, name: string) => {
    const text = `${bootId} ${inodeOf(dir) ?? randomUUID()} ${name}`
    return createHash('sha256').update(text).digest('hex').slice(0, 32)
  }
  return `${markOf(dataDir, '.')},${markOf(dirname(dataDir), basename(dataDir))}`
}

export function shareMark(marks: string, others: string): boolean {
  return marks.split(',').some(mark => others.split(',').includes(mark))
}

/** Containers of fnd 0.6.0 and earlier lack the label, so only a volume shows their directory. */
export function mountsVolumeOf(dataDir: string, info: ContainerInspectInfo): boolean {
  const { Pid: pid } = info.State
  const isOnThisHost = isInContainer(pid, info.Id)
  return info.Mounts.some(({ Source: source = '', Destination: target }) => {
    const inside = volumePathPattern.exec(source)?.[0]
    if (inside === undefined) return false
    const here = join(dataDir, inside)
    // The path has the volume's id. If it is gone, the directory has been moved aside.
    if (source === here) return isOnThisHost || existsSync(here)
    const mounted = isOnThisHost ? inodeOf(`/proc/${pid}/root${target}`) : undefined
    return mounted !== undefined && mounted === inodeOf(here)
  })
}
