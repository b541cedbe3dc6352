/** The two system calls that `node:fs` lacks. */
import { closeSync, openSync } from 'node:fs'
import { fsyncFile } from '../../../base/files/fsync.ts'
import { AT_FDCWD, S_IFCHR } from '../../../linux/constants.ts'
import { fileSyscall } from '../../../linux/libc.ts'

/** `syncfs` also waits for the writes of other programs, so a few paths are flushed one by one. */
const singleFlushesMax = 64

/** Makes files and directories durable. All are on the file system of `dir`. */
export function flush(dir: string, paths: readonly string[]): void {
  if (paths.length > singleFlushesMax) {
    const fd = openSync(dir, 'r')
    const isFlushed = fileSyscall('syncfs', fd) === 0
    closeSync(fd)
    if (isFlushed) return
    // `syncfs` is forbidden here, or some write failed. `fsync` shows whether one of `paths` did.
  }
  for (const path of paths) fsyncFile(path)
}

/** Hides a name of a lower layer from an overlay. Before Linux 5.8 only root can do this. */
export function tryWhiteout(path: string): boolean {
  return fileSyscall('mknodat', AT_FDCWD, Buffer.from(`${path}\0`), S_IFCHR) === 0
}
