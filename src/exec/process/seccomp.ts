/**
 * Blocks system calls that functions do not need and that expose the kernel to attack: namespaces
 * and mounts (which an unprivileged user namespace would open to everyone), tracing, keys, BPF and
 * modules. All others stay allowed: the rest of the sandbox does not depend on this list.
 */

import { constants } from 'node:os'
import {
  __X32_SYSCALL_BIT,
  AUDIT_ARCH_AARCH64,
  AUDIT_ARCH_X86_64,
  BPF_ABS,
  BPF_JEQ,
  BPF_JGE,
  BPF_JMP,
  BPF_JSET,
  BPF_LD,
  BPF_RET,
  BPF_W,
  CLONE_NEWUSER,
  SECCOMP_FILTER_FLAG_NEW_LISTENER,
  SECCOMP_FILTER_FLAG_SPEC_ALLOW,
  SECCOMP_RET_ALLOW,
  SECCOMP_RET_ERRNO,
  SECCOMP_RET_KILL_PROCESS,
  SECCOMP_RET_USER_NOTIF,
  SECCOMP_SET_MODE_FILTER,
} from '../../linux/constants.ts'
import { numberOf, type SyscallName } from '../../linux/numbers.ts'
import type { Script } from '../../linux/syscall.ts'

const refused: readonly SyscallName[] = [
  'ptrace',
  'pivot_root',
  'acct',
  'mount',
  'umount2',
  'swapon',
  'reboot',
  'init_module',
  'delete_module',
  'quotactl',
  'kexec_load',
  'add_key',
  'request_key',
  'keyctl',
  'unshare',
  'perf_event_open',
  'open_by_handle_at',
  'setns',
  'process_vm_readv',
  'process_vm_writev',
  'kcmp',
  'finit_module',
  'bpf',
  'userfaultfd',
  'open_tree',
  'move_mount',
  'fsopen',
  'fsconfig',
  'fsmount',
  'fspick',
  'io_uring_setup',
  'mount_setattr',
]

const auditArch = process.arch === 'arm64' ? AUDIT_ARCH_AARCH64 : AUDIT_ARCH_X86_64

const permissionDenied = SECCOMP_RET_ERRNO | constants.errno.EPERM
/** As on a kernel without clone3: then libc uses clone, whose flags a filter can see. */
const notImplemented = SECCOMP_RET_ERRNO | constants.errno.ENOSYS

const load = BPF_LD | BPF_W | BPF_ABS
const jumpEqual = BPF_JMP | BPF_JEQ
const jumpAtLeast = BPF_JMP | BPF_JGE
const jumpBits = BPF_JMP | BPF_JSET
const returnValue = BPF_RET

/** Offsets in `struct seccomp_data`. */
const numberAt = 0
const archAt = 4
const firstArgumentAt = 16
const thirdArgumentAt = 32
/** Sizes of `sockaddr_in`, `sockaddr_in6` and `sockaddr_storage`. */
const networkAddressBytes = [16, 28, 128] as const

type Instruction = readonly [code: number, ifTrue: number, ifFalse: number, k: number]

function filter(): Instruction[] {
  const checks = refused.flatMap((name): Instruction[] => [
    [jumpEqual, 0, 1, numberOf(name)],
    [returnValue, 0, 0, permissionDenied],
  ])
  return [
    [load, 0, 0, archAt],
    [jumpEqual, 1, 0, auditArch],
    [returnValue, 0, 0, SECCOMP_RET_KILL_PROCESS],
    [load, 0, 0, numberAt],
    [jumpAtLeast, 0, 1, __X32_SYSCALL_BIT],
    [returnValue, 0, 0, permissionDenied],
    ...checks,
    [jumpEqual, 0, 1, numberOf('clone3')],
    [returnValue, 0, 0, notImplemented],
    [jumpEqual, 0, 3, numberOf('clone')],
    [load, 0, 0, firstArgumentAt],
    [jumpBits, 0, 1, CLONE_NEWUSER],
    [returnValue, 0, 0, permissionDenied],
    [returnValue, 0, 0, SECCOMP_RET_ALLOW],
  ]
}

function encode(instructions: readonly Instruction[]): Buffer {
  const bytes = Buffer.alloc(instructions.length * 8)
  instructions.forEach(([code, ifTrue, ifFalse, k], i) => {
    bytes.writeUInt16LE(code, i * 8)
    bytes.writeUInt8(ifTrue, i * 8 + 2)
    bytes.writeUInt8(ifFalse, i * 8 + 3)
    bytes.writeUInt32LE(k, i * 8 + 4)
  })
  return bytes
}

function bindFilter(hasConnects: boolean): Instruction[] {
  const [bind, connect] = [numberOf('bind'), numberOf('connect')]
  const [v4, v6, storage] = networkAddressBytes
  return [
    [load, 0, 0, archAt],
    [jumpEqual, 0, 9, auditArch],
    [load, 0, 0, numberAt],
    [jumpEqual, 6, 0, numberOf('listen')],
    [jumpEqual, 1, 0, hasConnects ? connect : bind],
    [jumpEqual, 0, 5, bind],
    [load, 0, 0, thirdArgumentAt],
    [jumpEqual, 2, 0, v4],
    [jumpEqual, 1, 0, v6],
    [jumpEqual, 0, 1, storage],
    [returnValue, 0, 0, SECCOMP_RET_USER_NOTIF],
    [returnValue, 0, 0, SECCOMP_RET_ALLOW],
  ]
}

/** Gives the child a seccomp listener, for `bind` and `listen`, and perhaps for `connect`. */
export function addBindFilter(script: Script, hasConnects: boolean): void {
  const flags = SECCOMP_FILTER_FLAG_NEW_LISTENER | SECCOMP_FILTER_FLAG_SPEC_ALLOW
  add(script, bindFilter(hasConnects), flags)
}

/** Must follow `no_new_privs`, and every system call of the script that the filter refuses. */
export function addSeccomp(script: Script): void {
  // Without this flag, kernels before 5.16 also slow the process down against Spectre v4.
  add(script, filter(), SECCOMP_FILTER_FLAG_SPEC_ALLOW)
}

function add(script: Script, instructions: readonly Instruction[], flags: number): void {
  // `struct sock_fprog`: a length, padding, a pointer.
  const address = BigInt(script.addressOf(encode(instructions)))
  const program = BigUint64Array.from([BigInt(instructions.length), address])
  script.maybe('seccomp', SECCOMP_SET_MODE_FILTER, flags, program)
}
