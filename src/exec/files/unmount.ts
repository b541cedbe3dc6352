/** Removal of mounts that an earlier fnd has left. */
import { existsSync, readFileSync, realpathSync } from 'node:fs'
import { parseMountInfo } from '../../base/parse/mount-info.ts'
import { MNT_DETACH, UMOUNT_NOFOLLOW } from '../../linux/constants.ts'
import { SyscallError } from '../../linux/errors.ts'
import { syscall } from '../../linux/syscall.ts'

/** Detaches all mounts below a directory, whose removal would otherwise delete their files. */
export function unmountBelow(dir: string): void {
  if (!existsSync(dir)) return
  const prefix = `${realpathSync(dir)}/`
  // Detaching one mount can take others with it, so the list is read again each time.
  for (;;) {
    const mounts = parseMountInfo(readFileSync('/proc/self/mountinfo', 'utf8'))
    const path = mounts.findLast(({ point }) => point.startsWith(prefix))?.point
    if (path === undefined) return
    const result = syscall('umount2', path, MNT_DETACH | UMOUNT_NOFOLLOW)
    if (result < 0) throw new SyscallError(`umount ${path}`, result)
  }
}
