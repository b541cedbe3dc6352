/**
 * Starts this program again in the same process, for a variable that the runtime reads only at its
 * own start. `process.execve` would close inherited descriptors, such as systemd's stored sockets,
 * and damage arguments and variables that are not UTF-8.
 */
import { dlopen, ptr } from 'bun:ffi'
import { existsSync, readdirSync, readFileSync, readlinkSync } from 'node:fs'
import { AT_EXECFN, F_GETFD, F_SETFD } from './constants.ts'
import { libcName } from './libc.ts'

const signatures = {
  fcntl: { args: ['i32', 'i32', 'i32'], returns: 'i32' },
  getauxval: { args: ['u64'], returns: 'ptr' },
  setenv: { args: ['buffer', 'buffer', 'i32'], returns: 'i32' },
  execv: { args: ['ptr', 'buffer'], returns: 'i32' },
} as const

/**
 * Call it before the program opens anything. It returns if the system does not allow it, as under
 * an emulator, and the process can then go on as it is.
 */
export function execSelfWith(name: string, value: string): void {
  // A preloaded module or a debugger has begun its work already.
  if (process.execArgv.length > 0 || !existsSync('/proc/self/cmdline')) return
  const line = readFileSync('/proc/self/cmdline')
  // The line has further words if the program was started as an argument of the dynamic loader.
  if (line.toString('utf8', 0, line.indexOf(0)) !== process.argv0) return
  const { fcntl, getauxval, setenv, execv } = dlopen(libcName(), signatures).symbols
  if (setenv(Buffer.from(`${name}\0`), Buffer.from(`${value}\0`), 1) !== 0) return
  // The runtime has marked the inherited descriptors as close-on-exec, and will do so again.
  const inherited = readdirSync('/proc/self/fd')
    .map(fd => ({ fd: Number(fd), flags: fcntl(Number(fd), F_GETFD, 0) }))
    .filter(({ fd, flags }) => flags > 0 && !isOfEventLoop(fd))
  for (const { fd } of inherited) fcntl(fd, F_SETFD, 0)
  // The path that was given, so that the process keeps its name if that is a link.
  execv(getauxval(AT_EXECFN), argvOf(line))
  for (const { fd, flags } of inherited) fcntl(fd, F_SETFD, flags)
}

function isOfEventLoop(fd: number): boolean {
  return readlinkSync(`/proc/self/fd/${fd}`).startsWith('anon_inode:')
}

/** One buffer with the pointers and then their strings, so that both live equally long. */
function argvOf(line: Buffer): Buffer {
  const starts = [...line.keys()].filter(at => at === 0 || line[at - 1] === 0)
  const tableBytes = 8 * (starts.length + 1)
  const argv = Buffer.from(new ArrayBuffer(tableBytes + line.length))
  line.copy(argv, tableBytes)
  for (const [nth, start] of starts.entries()) {
    argv.writeBigUInt64LE(BigInt(ptr(argv) + tableBytes + start), 8 * nth)
  }
  return argv
}
