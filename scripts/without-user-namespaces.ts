/**
 * Becomes the program that its arguments name, which then cannot create a user namespace. This is
 * what `RestrictNamespaces=~user` does in a unit; the sysctl for it would affect the whole machine.
 */
import { ptr } from 'bun:ffi'
import { constants } from 'node:os'
import * as c from '../src/linux/constants.ts'
import { numberOf } from '../src/linux/numbers.ts'
import { mustSyscall } from '../src/linux/syscall.ts'

const load = c.BPF_LD | c.BPF_W | c.BPF_ABS
const [jumpIfEqual, jumpIfSet] = [c.BPF_JMP | c.BPF_JEQ, c.BPF_JMP | c.BPF_JSET]
/** Offsets in `struct seccomp_data`. */
const [numberAt, firstArgumentAt] = [0, 16]

const instructions: [code: number, ifTrue: number, ifFalse: number, k: number][] = [
  [load, 0, 0, numberAt],
  // A filter cannot see the flags of clone3, and libc uses clone on a kernel without it.
  [jumpIfEqual, 0, 1, numberOf('clone3')],
  [c.BPF_RET, 0, 0, c.SECCOMP_RET_ERRNO | constants.errno.ENOSYS],
  [jumpIfEqual, 1, 0, numberOf('clone')],
  [jumpIfEqual, 0, 3, numberOf('unshare')],
  [load, 0, 0, firstArgumentAt],
  [jumpIfSet, 0, 1, c.CLONE_NEWUSER],
  [c.BPF_RET, 0, 0, c.SECCOMP_RET_ERRNO | constants.errno.EPERM],
  [c.BPF_RET, 0, 0, c.SECCOMP_RET_ALLOW],
]
const filter = new Uint32Array(new ArrayBuffer(8 * instructions.length))
filter.set(instructions.flatMap(([code, yes, no, k]) => [code | (yes << 16) | (no << 24), k]))
const program = BigUint64Array.of(BigInt(instructions.length), BigInt(ptr(filter)))
mustSyscall('seccomp', c.SECCOMP_SET_MODE_FILTER, c.SECCOMP_FILTER_FLAG_SPEC_ALLOW, program)

const command = process.argv.slice(2)
process.execve?.(command[0] ?? '', command, process.env)
throw new Error('this Bun has no process.execve')
