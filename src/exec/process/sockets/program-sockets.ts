import { closeSync, openSync, readFileSync, readSync } from 'node:fs'
import { SOL_SOCKET } from '../../../linux/constants.ts'
import { syscall } from '../../../linux/syscall.ts'

export function readMemory(thread: number, address: bigint, bytes: number): Buffer | undefined {
  try {
    const fd = openSync(`/proc/${thread}/mem`, 'r')
    try {
      const text = Buffer.alloc(bytes)
      return readSync(fd, text, 0, bytes, address) === bytes ? text : undefined
    } finally {
      closeSync(fd)
    }
  } catch {
    // The process exited meanwhile, or fnd may not read its memory.
    return undefined
  }
}

/** Duplicates the program's socket into fnd; negative on failure. */
export function takeSocket(thread: number, socket: number): number {
  let pid = thread
  try {
    pid = Number(/^Tgid:\s*(\d+)/m.exec(readFileSync(`/proc/${thread}/status`, 'utf8'))?.[1])
  } catch {
    return -1
  }
  const process = syscall('pidfd_open', pid, 0)
  if (process < 0) return process
  const fd = syscall('pidfd_getfd', process, socket, 0)
  closeSync(process)
  return fd
}

export function socketOption(fd: number, option: number, level = SOL_SOCKET): number | undefined {
  const value = new Int32Array(1)
  const size = Int32Array.from([4])
  return syscall('getsockopt', fd, level, option, value, size) === 0 ? value[0] : undefined
}

/** The address to which a socket is bound, as a `sockaddr`. */
export function localNameOf(fd: number): Buffer | undefined {
  const name = Buffer.alloc(28)
  const size = Int32Array.from([name.length])
  return syscall('getsockname', fd, name, size) < 0 ? undefined : name
}
