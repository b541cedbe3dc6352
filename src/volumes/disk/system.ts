/** The system calls that `node:fs` lacks, or makes too slowly for the pause of a snapshot. */
import { dlopen, FFIType, type Pointer, ptr, read } from 'bun:ffi'
import { closeSync, existsSync, openSync } from 'node:fs'
import { constants } from 'node:os'

const isArm = process.arch === 'arm64'
const numbers = isArm
  ? { fcntl: 25, fallocate: 47, getdents: 61, lseek: 62, statx: 291, syncfs: 267 }
  : { fcntl: 72, fallocate: 285, getdents: 217, lseek: 8, statx: 332, syncfs: 306 }
const musl = `/lib/libc.musl-${isArm ? 'aarch64' : 'x86_64'}.so.1`
const long = FFIType.i64_fast
const libc = dlopen(existsSync(musl) ? musl : 'libc.so.6', {
  syscall: { args: [long, long, long, long, long, long], returns: long },
  __errno_location: { args: [], returns: 'ptr' },
}).symbols
const errnoAt = libc.__errno_location() as Pointer
const { ENOENT, ENXIO } = constants.errno

/** Returns `-errno` on failure. */
function call(number: number, fd: number, a = 0, b = 0, c = 0, d = 0): number {
  const result = Number(libc.syscall(number, fd, a, b, c, d))
  return result < 0 ? -read.i32(errnoAt) : result
}

/** An entry of a directory. It is valid only during the call that receives it. */
export interface Listed {
  /** Its bytes as Latin-1, because a name need not be UTF-8. */
  name(): string
  isDirectory: boolean
  /** The low 32 bits. */
  inode: number
  diskBytes: number
  /** The latest time that its `ctime` can stand for. */
  changedMs: number
}

const names = Buffer.from(new ArrayBuffer(65_536))
/** `struct statx`, which is the same on all architectures. */
const status = new Uint32Array(new ArrayBuffer(256))
const word = { mode: 7, inode: 8, blocks: 12, changedS: 24, changedNs: 26 }
/** Offsets in `struct linux_dirent64`. */
const [lengthAt, nameAt] = [16, 19]
const [noFollow, basicFields] = [0x100, 0x7ff]
const dot = 0x2e

/** Lists a directory that has just been opened. `visit` must not list another. */
export function listDirectory(fd: number, visit: (entry: Listed) => void): void {
  const [namesAt, statusAt] = [ptr(names), ptr(status)]
  const field = (index: number) => status[index] ?? 0
  let start = 0
  const name = () => names.toString('latin1', start, names.indexOf(0, start))
  const entry: Listed = { name, isDirectory: false, inode: 0, diskBytes: 0, changedMs: 0 }
  for (;;) {
    const end = call(numbers.getdents, fd, namesAt, names.length)
    if (end === 0 || isGone(end, 'getdents')) return
    for (let at = 0; at < end; at += names.readUInt16LE(at + lengthAt)) {
      start = at + nameAt
      if (names[start] === dot && ['.', '..'].includes(name())) continue
      const result = call(numbers.statx, fd, namesAt + start, noFollow, basicFields, statusAt)
      if (isGone(result, 'statx')) continue
      entry.isDirectory = (field(word.mode) & 0o170000) === 0o040000
      entry.inode = field(word.inode)
      entry.diskBytes = (field(word.blocks) + field(word.blocks + 1) * 2 ** 32) * 512
      // File times advance in ticks, and on some file systems in whole seconds.
      const fractionMs = field(word.changedNs) === 0 ? 2000 : field(word.changedNs) / 1e6 + 100
      entry.changedMs = field(word.changedS) * 1000 + fractionMs
      visit(entry)
    }
  }
}

function isGone(result: number, what: string): boolean {
  if (result < 0 && result !== -ENOENT) throw new Error(`${what} failed with errno ${-result}`)
  return result < 0
}

/** Skips a hole of a sparse file. Infinity if no data follows. */
export function nextDataOffset(fd: number, offset: number): number {
  const seekData = 3
  const found = call(numbers.lseek, fd, offset, seekData)
  return found === -ENXIO ? Infinity : Math.max(found, offset)
}

/** False only if no process has the file open or mapped for writing. */
export function mayHaveWriter(fd: number): boolean {
  const [setSignal, setLease, forReading, unlock] = [10, 1024, 0, 2]
  // A writer that comes during the lease would otherwise end fnd with SIGIO.
  if (call(numbers.fcntl, fd, setSignal, constants.signals.SIGURG) < 0) return true
  if (call(numbers.fcntl, fd, setLease, forReading) < 0) return true
  call(numbers.fcntl, fd, setLease, unlock)
  return false
}

/** Takes disk space without writing, where the file system can. */
export function allocate(path: string, bytes: number): void {
  const fd = openSync(path, 'a')
  call(numbers.fallocate, fd, 0, 0, bytes)
  closeSync(fd)
}

export function syncFileSystem(dir: string): void {
  const fd = openSync(dir, 'r')
  const result = call(numbers.syncfs, fd)
  closeSync(fd)
  if (result < 0) throw new Error(`syncfs failed with errno ${-result}`)
}
