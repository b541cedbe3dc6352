/**
 * System calls that no JavaScript API offers: namespaces, mounts, limits of a child before it runs.
 *
 * A child is described as a script: a list of system calls that runs between clone and exec, in
 * the child. The script is plain numbers in shared memory, run by fifty lines of C that Bun's
 * embedded TinyCC compiles at first use, without headers or libraries. No JavaScript runs
 * in the half-configured child: a JavaScriptCore thread that ran in a half-built namespace, even
 * for microseconds, could not create the threads its collector needs, and would abort.
 *
 * All of this runs on the main thread: PR_SET_PDEATHSIG fires when the thread that cloned exits.
 */
import { cc, dlopen, FFIType, ptr } from 'bun:ffi'
import {
  accessSync,
  closeSync,
  constants,
  ftruncateSync,
  mkdtempSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs'
import { constants as os, tmpdir } from 'node:os'
import { join } from 'node:path'
import { assert, StartError } from '../base/errors.ts'
import {
  AT_FDCWD,
  CLONE_VFORK,
  CLONE_VM,
  F_ADD_SEALS,
  F_SEAL_GROW,
  F_SEAL_SEAL,
  F_SEAL_SHRINK,
  F_SETFL,
  MFD_ALLOW_SEALING,
  MFD_CLOEXEC,
  O_CLOEXEC,
  O_CREAT,
  O_NONBLOCK,
  O_WRONLY,
  SIG_SETMASK,
  WNOHANG,
} from './constants.ts'
import { isSystemError, SyscallError } from './errors.ts'
import { libcName } from './libc.ts'
import { numberOf, type SyscallName } from './numbers.ts'

/** The highest descriptor, for `close_range`. */
export const lastFd = 0xffff_ffff
/** The size of the kernel's `sigset_t`. */
export const sigsetBytes = 8

export type Syscall = (
  name: SyscallName,
  ...args: readonly (number | string | NodeJS.TypedArray)[]
) => number

/**
 * One system call of a script is 8 words: number, six arguments, and `must` (1: exit on failure),
 * which the child overwrites with the result, negative when it failed.
 */
const opWords = 8
const launchFlags = CLONE_VM | CLONE_VFORK | os.signals.SIGCHLD

const source = `
typedef long (*syscall_fn)(long, ...);
typedef int (*clone_fn)(int (*)(void *), void *, int, void *, ...);
typedef int *(*errno_fn)(void);
struct op { long number; long args[6]; long must; };

static syscall_fn sys;
static clone_fn libc_clone;
static errno_fn libc_errno;
static struct op *ops;
static long op_count;
static char stack[65536];

void setup(void *s, void *c, void *e) {
  sys = (syscall_fn)s;
  libc_clone = (clone_fn)c;
  libc_errno = (errno_fn)e;
}

long call(long number, long a, long b, long c, long d, long e, long f) {
  long result = sys(number, a, b, c, d, e, f);
  return result == -1 ? -(long)*libc_errno() : result;
}

static int run(void *unused) {
  long i;
  for (i = 0; i < op_count; i++) {
    struct op *op = ops + i;
    long *a = op->args;
    long must = op->must;
    op->must = call(op->number, a[0], a[1], a[2], a[3], a[4], a[5]);
    if (must && op->must < 0) return 127;
  }
  return 0;
}

/* The caller sleeps (CLONE_VFORK) until the child execs or exits, so one stack serves all. Signals
   stay blocked in the child until its script unblocks them: a handler of the caller must not run
   on the caller's memory in another process. */
long launch(void *script, long count, long flags, long sigprocmask_number) {
  unsigned long all = ~0ul, old = 0;
  long pid;
  ops = script;
  op_count = count;
  call(sigprocmask_number, ${SIG_SETMASK}, (long)&all, (long)&old, 8, 0, 0);
  pid = libc_clone(run, stack + sizeof stack, (int)flags | ${launchFlags}, 0);
  if (pid < 0) pid = -(long)*libc_errno();
  call(sigprocmask_number, ${SIG_SETMASK}, (long)&old, 0, 8, 0, 0);
  return pid;
}

/* Only a parent can put a child into a pid namespace. Meanwhile this thread cannot create threads,
   so it returns to its own before any JavaScript runs. */
long launch_in(void *script, long count, long flags, long mask, long setns, long fd, long own_fd) {
  long pid = call(setns, fd, 0, 0, 0, 0, 0);
  if (pid < 0) return pid;
  pid = launch(script, count, flags, mask);
  return call(setns, own_fd, 0, 0, 0, 0, 0) < 0 ? 0 : pid;
}
`

/** The compiler reads only files. /dev/shm is writable even on systems with read-only disks. */
function scratchDir(): string {
  const found = [tmpdir(), '/tmp', '/dev/shm', '/run'].find(isWritable)
  if (found === undefined) {
    throw new StartError('no writable directory for temporary files: set TMPDIR to one')
  }
  return found
}

function isWritable(dir: string): boolean {
  try {
    accessSync(dir, constants.W_OK)
    return statSync(dir).isDirectory()
  } catch (cause) {
    if (isSystemError(cause)) return false
    throw cause
  }
}

function load() {
  const arch = process.arch
  assert(arch === 'x64' || arch === 'arm64', 'fnd is built for x64 and arm64')
  const none = { args: [], returns: FFIType.i32 } as const
  const libc = dlopen(libcName(), { syscall: none, clone: none, __errno_location: none }).symbols
  const dir = mkdtempSync(join(scratchDir(), 'fnd-'))
  const path = join(dir, 'launch.c')
  writeFileSync(path, source)
  const long = FFIType.i64_fast
  const { symbols } = cc({
    source: path,
    flags: ['-nostdlib'],
    symbols: {
      setup: { args: [FFIType.ptr, FFIType.ptr, FFIType.ptr], returns: FFIType.void },
      call: { args: [long, long, long, long, long, long, long], returns: long },
      launch_in: { args: [FFIType.ptr, long, long, long, long, long, long], returns: long },
      launch: { args: [FFIType.ptr, long, long, long], returns: long },
    },
  })
  rmSync(dir, { recursive: true })
  // Every symbol of a dlopen has `ptr`, though bun-types omits it.
  const address = (symbol: unknown) => (symbol as { ptr: bigint }).ptr as unknown as null
  symbols.setup(address(libc.syscall), address(libc.clone), address(libc.__errno_location))
  return symbols
}

let loaded: ReturnType<typeof load> | undefined

function native(): ReturnType<typeof load> {
  loaded ??= load()
  return loaded
}

/** A NUL-terminated string. The caller keeps the buffer alive while the pointer is in use. */
function cString(text: string): Uint8Array {
  assert(!text.includes('\0'), 'a string for the kernel holds no NUL')
  return Buffer.from(`${text}\0`)
}

/** Runs one system call in this thread; the result is negative (`-errno`) when it failed. */
export const syscall: Syscall = (name, ...args) => {
  const buffers: NodeJS.TypedArray[] = []
  const [a, b, c, d, e, f] = args.map(arg => {
    if (typeof arg === 'number') return arg
    const buffer = typeof arg === 'string' ? cString(arg) : arg
    buffers.push(buffer)
    return ptr(buffer)
  })
  const result = native().call(numberOf(name), a ?? 0, b ?? 0, c ?? 0, d ?? 0, e ?? 0, f ?? 0)
  assert(buffers.length >= 0, 'the buffers outlive the call')
  return Number(result)
}

/** `syscall` that throws `SyscallError`. */
export const mustSyscall: Syscall = (name, ...args) => {
  const result = syscall(name, ...args)
  if (result < 0) throw new SyscallError(name, result)
  return result
}

/** The system calls that a child makes before exec, or instead of it. */
export class Script {
  readonly #words: number[] = []
  readonly #names: string[] = []
  readonly #alive: NodeJS.TypedArray[] = []

  /** Adds a system call whose failure makes the child exit. */
  must(name: SyscallName, ...args: readonly (number | string | NodeJS.TypedArray)[]): this {
    return this.#push(1, name, args)
  }

  /** Adds a system call whose failure is ignored. */
  maybe(name: SyscallName, ...args: readonly (number | string | NodeJS.TypedArray)[]): this {
    return this.#push(0, name, args)
  }

  /** A script cannot use results, so this opens the file as descriptor 0, and leaves it open. */
  writeFile(path: string, text: string): this {
    return this.maybe('close', 0)
      .must('openat', AT_FDCWD, path, O_WRONLY | O_CREAT, 0o644)
      .must('write', 0, text, Buffer.byteLength(text))
  }

  execve(path: string, argv: readonly string[], env: Readonly<Record<string, string>>): this {
    const envp = Object.entries(env).map(([key, value]) => `${key}=${value}`)
    return this.must('execve', path, this.#strings(argv), this.#strings(envp))
  }

  /**
   * Clones, runs the script in the child and returns its pid and the results of the calls. Throws
   * `SyscallError` when the clone, or a call that must not fail, failed: then no child is left.
   */
  launch(
    cloneFlags: number,
    pidNamespace?: { readonly fd: number; readonly ownFd: number },
  ): { readonly pid: number; readonly results: readonly number[] } {
    assert(Bun.isMainThread, 'children are cloned by the main thread')
    const words = BigInt64Array.from(this.#words.map(BigInt))
    const symbols = native()
    const count = this.#names.length
    const args = [ptr(words), count, cloneFlags, numberOf('rt_sigprocmask')] as const
    const pid = Number(
      pidNamespace === undefined
        ? symbols.launch(...args)
        : symbols.launch_in(...args, numberOf('setns'), pidNamespace.fd, pidNamespace.ownFd),
    )
    assert(pid !== 0, 'the main thread is back in its pid namespace')
    if (pid < 0) throw new SyscallError('clone', pid)
    const results = this.#names.map((_, i) => Number(words[i * opWords + 7] ?? 0n))
    const failed = results.findIndex((r, i) => r < 0 && this.#words[i * opWords + 7] === 1)
    if (failed >= 0) {
      reap(pid, true)
      const done = results.slice(0, failed)
      throw new SyscallError(this.#names[failed] ?? '', results[failed] ?? 0, done)
    }
    return { pid, results }
  }

  /** Returns the address of the bytes, and keeps them alive as long as this script. */
  addressOf(value: string | NodeJS.TypedArray): number {
    const buffer = typeof value === 'string' ? cString(value) : value
    this.#alive.push(buffer)
    return ptr(buffer)
  }

  #push(
    must: number,
    name: SyscallName,
    args: readonly (number | string | NodeJS.TypedArray)[],
  ): this {
    const row = new Array<number>(opWords).fill(0)
    row[0] = numberOf(name)
    args.forEach((arg, i) => {
      row[i + 1] = typeof arg === 'number' ? arg : this.addressOf(arg)
    })
    row[7] = must
    this.#words.push(...row)
    const first = args.find(arg => typeof arg === 'string')
    this.#names.push(first === undefined ? name : `${name} ${first}`)
    return this
  }

  #strings(values: readonly string[]): BigUint64Array {
    return BigUint64Array.from([...values.map(value => BigInt(this.addressOf(value))), 0n])
  }
}

export interface WaitStatus {
  readonly code: number | null
  readonly signal: number | null
}

/** A child's exit status, or undefined while it runs. `isBlocking` is for children that exited. */
export function reap(pid: number, isBlocking = false): WaitStatus | undefined {
  const status = new Int32Array(1)
  const result = syscall('wait4', pid, status, isBlocking ? 0 : WNOHANG, 0)
  if (result === 0) return undefined
  assert(result === pid, 'only fnd reaps its children')
  const word = status[0] ?? 0
  const signal = word & 0x7f
  return signal === 0 ? { code: (word >> 8) & 0xff, signal: null } : { code: null, signal }
}

/** Both ends close on exec; reads of the read end do not block, unless it is for a child. */
export function makePipe({ blocks = false } = {}): {
  readonly readFd: number
  readonly writeFd: number
} {
  const fds = new Int32Array(2)
  mustSyscall('pipe2', fds, O_CLOEXEC)
  const [readFd = -1, writeFd = -1] = fds
  if (!blocks) mustSyscall('fcntl', readFd, F_SETFL, O_NONBLOCK)
  return { readFd, writeFd }
}

/** A memfd whose size is fixed by F_SEAL_*: shrinking it would send SIGBUS to all who map it. */
export function makeSharedMemory(bytes: number): number {
  const fd = mustSyscall('memfd_create', 'fnd', MFD_CLOEXEC | MFD_ALLOW_SEALING)
  try {
    ftruncateSync(fd, bytes)
    mustSyscall('fcntl', fd, F_ADD_SEALS, F_SEAL_SEAL | F_SEAL_SHRINK | F_SEAL_GROW)
    return fd
  } catch (cause) {
    closeSync(fd)
    throw cause
  }
}
