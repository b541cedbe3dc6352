/** Ends what a stopping server receives, because many wait until their clients have left. */
import { closeSync, fstatSync } from 'node:fs'
import { readdir, readlink } from 'node:fs/promises'
import { SHUT_RD } from '../../linux/constants.ts'
import { isSystemError } from '../../linux/errors.ts'
import { syscall } from '../../linux/syscall.ts'

/**
 * The processes read the end of the stream from the sockets with these inodes, as if their clients
 * had finished. They can still send their last responses, which a reset would destroy.
 */
export async function endInput(pids: readonly number[], inodes: readonly number[]): Promise<void> {
  const left = new Set(inodes)
  for (const pid of pids) {
    if (left.size === 0) return
    const fds = (await readdir(`/proc/${pid}/fd`).catch(ignoreGone)) ?? []
    const links = await Promise.all(
      fds.map(fd => readlink(`/proc/${pid}/fd/${fd}`).catch(ignoreGone)),
    )
    for (const [at, link = ''] of links.entries()) {
      const inode = Number(/^socket:\[(\d+)\]$/.exec(link)?.[1])
      if (left.has(inode) && shutDownInput(pid, Number(fds[at]), inode)) left.delete(inode)
    }
  }
}

function shutDownInput(pid: number, fd: number, inode: number): boolean {
  using resources = new DisposableStack()
  const process = syscall('pidfd_open', pid, 0)
  if (process < 0) return false
  const socket = syscall('pidfd_getfd', resources.adopt(process, closeSync), fd, 0)
  if (socket < 0) return false
  // The process may have reused the descriptor since it was listed.
  if (fstatSync(resources.adopt(socket, closeSync)).ino !== inode) return false
  return syscall('shutdown', socket, SHUT_RD) === 0
}

function ignoreGone(cause: unknown): undefined {
  if (!isSystemError(cause)) throw cause
}
