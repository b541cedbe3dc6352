/** The two system calls that `node:fs` lacks. */
import { dlopen } from 'bun:ffi'
import { closeSync, existsSync, openSync } from 'node:fs'
import { fsyncFile } from '../../../base/fsync.ts'

const isArm = process.arch === 'arm64'
/** By number, because glibc has had a `mknodat` symbol only since 2.33. */
const numbers = isArm ? { mknodat: 33, syncfs: 267 } : { mknodat: 259, syncfs: 306 }
const currentDir = -100
const characterDevice = 0o020000
/** `syncfs` also waits for the writes of other programs, so a few paths are flushed one by one. */
const singleFlushesMax = 64

function load() {
  const musl = `/lib/libc.musl-${isArm ? 'aarch64' : 'x86_64'}.so.1`
  return dlopen(existsSync(musl) ? musl : 'libc.so.6', {
    syscall: { args: ['i64', 'i64', 'ptr', 'i64', 'i64'], returns: 'i32' },
  })
}

let libc: ReturnType<typeof load> | undefined

function call(number: number, fd: number, path: Uint8Array | null = null, mode = 0): boolean {
  libc ??= load()
  return libc.symbols.syscall(number, fd, path, mode, 0) === 0
}

/** Makes files and directories durable. All are on the file system of `dir`. */
export function flush(dir: string, paths: readonly string[]): void {
  if (paths.length > singleFlushesMax) {
    const fd = openSync(dir, 'r')
    const isFlushed = call(numbers.syncfs, fd)
    closeSync(fd)
    if (isFlushed) return
    // It is forbidden here, or some write failed. `fsync` tells whether that was one of these.
  }
  for (const path of paths) fsyncFile(path)
}

/** Hides a name of a lower layer from an overlay. Before Linux 5.8 only root can do this. */
export function tryWhiteout(path: string): boolean {
  return call(numbers.mknodat, currentDir, Buffer.from(`${path}\0`), characterDevice)
}
