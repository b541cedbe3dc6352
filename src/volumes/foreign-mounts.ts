/** Asks the kernel whether a container has a volume, for when its Docker daemon cannot be asked. */
import { readdirSync, readFileSync, realpathSync } from 'node:fs'
import { join, relative } from 'node:path'
import { type Mount, mountHolding, parseMountInfo } from '../base/parse/mount-info.ts'
import { isSystemError } from '../linux/errors.ts'

/** The pid of a process in another mount namespace that has a part of `dir` mounted for writing. */
export function findMounterOf(dir: string): number | undefined {
  const path = ifPresent(() => realpathSync(dir))
  const own = mountsOf('self')
  const holder = path === undefined ? undefined : mountHolding(path, own)
  if (path === undefined || holder === undefined) return undefined
  const root = join(holder.root, relative(holder.point, path))
  const isOfVolume = (mount: Mount) =>
    mount.device === holder.device &&
    mount.root.startsWith(`${root}/`) &&
    mount.options.includes('rw') &&
    // A mount that the operator has made on the host appears in other namespaces too.
    !own.some(one => one.root === mount.root && one.point === mount.point)
  const pid = readdirSync('/proc').find(
    name => /^\d+$/.test(name) && mountsOf(name).some(isOfVolume),
  )
  return pid === undefined ? undefined : Number(pid)
}

function mountsOf(pid: string): Mount[] {
  return parseMountInfo(ifPresent(() => readFileSync(`/proc/${pid}/mountinfo`, 'utf8')) ?? '')
}

function ifPresent(read: () => string): string | undefined {
  try {
    return read()
  } catch (cause) {
    if (!isSystemError(cause)) throw cause
    return undefined
  }
}
