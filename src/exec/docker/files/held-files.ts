/**
 * Reaches the files of a container through `/proc`. The daemon's archives would lack those in
 * `/tmp`, which is the only writable directory of most containers.
 */
import { readFileSync, readlinkSync } from 'node:fs'
import { isSystemError } from '../../../linux/errors.ts'
import { isWithin } from '../../../model/volumes/volume-settings.ts'
import { HeldFiles, openDirectory } from '../../service/held-files.ts'
import type { WritableDir } from '../../service/written.ts'
import { isInContainer } from '../resources/usage.ts'

export interface RunningContainer {
  readonly id: string
  readonly pid: number
  /** Files that are older than the container belong to the image. */
  readonly createdMs: number
}

const mountsWithoutData = ['/proc', '/sys', '/dev', '/tmp/iofs']

/** Undefined if the container has exited, or if fnd may not look into it, as without root. */
export function holdContainerFiles(
  { id, pid, createdMs }: RunningContainer,
  release: () => void,
): HeldFiles | undefined {
  using opened = new DisposableStack()
  const root = openDirectory(`/proc/${pid}/root/.`, opened)
  const layout = readLayout(pid)
  // The pid is checked last, because another process may have got it in the meantime.
  if (root === undefined || layout === undefined || !isInContainer(pid, id)) return undefined
  // The mounts are detached when the container exits, so each needs a descriptor of its own.
  const dirs = layout.writableMounts.flatMap((seenAt): WritableDir[] => {
    let path: string | undefined = root
    for (const name of seenAt.split('/')) path &&= openDirectory(`${path}/${name}`, opened)
    return path === undefined ? [] : [{ path, label: '', sinceMs: createdMs, seenAt }]
  })
  const descriptors = opened.move()
  return new HeldFiles(dirs, layout.cwd, () => {
    descriptors.dispose()
    release()
  })
}

/** An inner mount comes before the one that contains it. */
function readLayout(pid: number): { cwd: string; writableMounts: string[] } | undefined {
  try {
    const writableMounts = readFileSync(`/proc/${pid}/mounts`, 'utf8')
      .split('\n')
      .flatMap(line => /^\S+ (\S+) \S+ rw\b/.exec(line)?.[1] ?? [])
      .filter(path => !mountsWithoutData.some(other => isWithin(path, other)))
      .sort((a, b) => b.length - a.length)
    // The init process stays in the image's working directory.
    return { cwd: readlinkSync(`/proc/${pid}/cwd`), writableMounts }
  } catch (cause) {
    if (!isSystemError(cause)) throw cause
    return undefined
  }
}
