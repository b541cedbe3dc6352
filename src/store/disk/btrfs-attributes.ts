/** The attributes that a file on Btrfs inherits from its directory, but a subvolume does not. */

import { ptr } from 'bun:ffi'
import { closeSync, existsSync, openSync } from 'node:fs'
import { dirname } from 'node:path'
import {
  FS_COMPR_FL,
  FS_IOC_GETFLAGS,
  FS_IOC_SETFLAGS,
  FS_NOCOMP_FL,
  FS_NOCOW_FL,
} from '../../linux/constants.ts'
import { fileSyscall } from '../../linux/libc.ts'

export interface Attributes {
  /** The flags of `chattr +C`, `+c` and `+m`. */
  readonly flags: number
  /** The algorithm of the property `compression`; empty if there is none. */
  readonly compression: string
}

const inheritedFlags = FS_NOCOW_FL | FS_COMPR_FL | FS_NOCOMP_FL
const flagsBuffer = new Uint32Array(new ArrayBuffer(8))
const valueBuffer = Buffer.from(new ArrayBuffer(64))
const propertyName = Buffer.from(new ArrayBuffer(32))
propertyName.write('btrfs.compression')

/** The flags of a file that is not on Btrfs may be unreadable, and then count as none. */
export function flagsOf(fd: number): number {
  fileSyscall('ioctl', fd, FS_IOC_GETFLAGS, ptr(flagsBuffer.fill(0)))
  return flagsBuffer[0] ?? 0
}

/** Replaces the inherited flags, where Btrfs permits it. */
export function setInheritedFlags(fd: number, flags: number): void {
  const others = flagsOf(fd) & ~inheritedFlags
  // Btrfs refuses to change between compression and `+C` in one step.
  for (const all of [others, others | flags])
    fileSyscall('ioctl', fd, FS_IOC_SETFLAGS, ptr(flagsBuffer.fill(all, 0, 1)))
}

export function attributesOf(dir: string): Attributes {
  using resources = new DisposableStack()
  const fd = resources.adopt(openSync(dir, 'r'), closeSync)
  const length = fileSyscall('fgetxattr', fd, propertyName, ptr(valueBuffer), valueBuffer.length)
  const compression = valueBuffer.toString('utf8', 0, Math.max(length, 0))
  return { flags: flagsOf(fd) & inheritedFlags, compression }
}

/** `chattr` does not reach what already exists, so the data directory's attributes count too. */
export function attributesForVolumes(volumesDir: string): Attributes | undefined {
  return [volumesDir, dirname(volumesDir)]
    .filter(dir => existsSync(dir))
    .map(attributesOf)
    .find(({ flags }) => flags !== 0)
}

/** A refusal must not keep a volume from being created. `fnd doctor` reports its result. */
export function setAttributes(dir: string, { flags, compression }: Attributes): void {
  using resources = new DisposableStack()
  const fd = resources.adopt(openSync(dir, 'r'), closeSync)
  setInheritedFlags(fd, flags)
  if (compression === '' || (flags & FS_COMPR_FL) === 0) return
  // The flag alone selects the default algorithm.
  fileSyscall('fsetxattr', fd, propertyName, ptr(valueBuffer), valueBuffer.write(compression))
}
