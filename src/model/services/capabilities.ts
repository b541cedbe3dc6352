/** The Linux capabilities of a service's container. Pure. */

import { listOf } from '../settings/container-setting-types.ts'

/**
 * What a service has by default. A program with the file capability `NET_BIND_SERVICE`, such as
 * Caddy, cannot be executed without it. Entry points need the others to prepare files, change user
 * and signal that user. The order is part of the hash that decides on an adoption.
 */
export const serviceCapabilities: readonly string[] = [
  'NET_BIND_SERVICE',
  'CHOWN',
  'DAC_OVERRIDE',
  'FOWNER',
  'FSETID',
  'KILL',
  'SETGID',
  'SETUID',
  'SETPCAP',
  'SYS_CHROOT',
]

const otherCapabilities = `
  AUDIT_CONTROL AUDIT_READ AUDIT_WRITE BLOCK_SUSPEND BPF CHECKPOINT_RESTORE DAC_READ_SEARCH
  IPC_LOCK IPC_OWNER LEASE LINUX_IMMUTABLE MAC_ADMIN MAC_OVERRIDE MKNOD NET_ADMIN NET_BROADCAST
  NET_RAW PERFMON SETFCAP SYSLOG SYS_ADMIN SYS_BOOT SYS_MODULE SYS_NICE SYS_PACCT SYS_PTRACE
  SYS_RAWIO SYS_RESOURCE SYS_TIME SYS_TTY_CONFIG WAKE_ALARM`.match(/\w+/g)

/** As in Docker, letter case and the prefix `CAP_` do not matter. */
export function capabilityNameOf(text: string): string {
  return text.toUpperCase().replace(/^CAP_/, '')
}

/** Whether `name` is a capability, or `ALL`. */
export function isCapability(name: string): boolean {
  return name === 'ALL' || serviceCapabilities.includes(name) || !!otherCapabilities?.includes(name)
}

export const capabilityList = listOf('name', 'capabilities such as SETUID, or ALL', text =>
  isCapability(capabilityNameOf(text)) ? capabilityNameOf(text) : undefined,
)

export function keptCapabilities(dropped: readonly string[] = []): string[] {
  return dropped.includes('ALL') ? [] : serviceCapabilities.filter(one => !dropped.includes(one))
}
