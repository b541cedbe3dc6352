/** Says why a host does not allow level `namespaces`, and what its operator can do about it. */
import { existsSync, readFileSync } from 'node:fs'
import { release } from 'node:os'
import {
  CAP_CHOWN,
  CAP_DAC_OVERRIDE,
  CAP_KILL,
  CAP_SETGID,
  CAP_SETUID,
  CAP_SYS_ADMIN,
  CAP_SYS_CHROOT,
  CAP_SYS_PTRACE,
} from '../../../linux/constants.ts'
import { readOrEmpty } from '../../../linux/own-cgroups.ts'
import { hasIds, type IdMaps, isUserNamespace, readIdMaps } from '../uids.ts'

export interface Refusal {
  readonly reason: string
  readonly hint: string
}

export interface Privileges {
  readonly isRoot: boolean
  /** The effective set, one bit each. */
  readonly capabilities: bigint
  readonly idMaps: IdMaps
  readonly kernel: string
  readonly restrictsUserNamespaces: boolean
}

const neededCapabilities = {
  CAP_SYS_ADMIN,
  CAP_SYS_PTRACE,
  CAP_SYS_CHROOT,
  CAP_SETUID,
  CAP_SETGID,
  CAP_KILL,
  CAP_DAC_OVERRIDE,
  CAP_CHOWN,
}
const sysctl = 'apparmor_restrict_unprivileged_userns'
const allowNesting = 'in LXC, turn on nesting'

export function readPrivileges(sysctlDir = '/proc/sys/kernel'): Privileges {
  const [, effective = '0'] = /^CapEff:\s*(\w+)/m.exec(readOrEmpty('/proc/self/status')) ?? []
  return {
    isRoot: process.geteuid?.() === 0,
    capabilities: BigInt(`0x${effective}`),
    idMaps: readIdMaps(),
    kernel: release(),
    restrictsUserNamespaces: mayBeOn(`${sysctlDir}/${sysctl}`),
  }
}

function mayBeOn(path: string): boolean {
  try {
    return readFileSync(path, 'utf8').trim() !== '0'
  } catch {
    // The sysctl is absent, or this user may not read it.
    return existsSync(path)
  }
}

/** Checks the requirements that can be judged without starting a trial sandbox. */
export function unmetRequirement(privileges: Privileges): Refusal | undefined {
  if (!privileges.isRoot) {
    // Turning the sysctl off is the usual advice for sandboxes, and would only weaken the host.
    const leave = `; leave kernel.${sysctl} as it is, because it does not restrict root`
    return {
      reason: 'fnd does not run as root',
      hint: `start fnd as root${privileges.restrictsUserNamespaces ? leave : ''}`,
    }
  }
  const missing = Object.entries(neededCapabilities)
    .filter(([, bit]) => (privileges.capabilities & (1n << BigInt(bit))) === 0n)
    .map(([name]) => name.slice('CAP_'.length))
  if (missing.length > 0) {
    const names = missing.map(name => `CAP_${name}`).join(', ')
    const flags = missing.map(name => `--cap-add ${name}`).join(' ')
    return {
      reason: `fnd lacks ${names}`,
      hint: `start fnd as root with ${names}; in Docker or podman, add ${flags}`,
    }
  }
  if (hasIds(privileges.idMaps)) return undefined
  return {
    reason: "fnd's user namespace has too few ids to give each instance its own",
    hint: "map 65,536 uids and gids into the container; see the host's /etc/subuid and /etc/subgid",
  }
}

/** `failure` is the message of the system call at which a trial sandbox failed. */
export function probeRefusal(privileges: Privileges, failure: string): Refusal {
  return { reason: `cannot create namespaces: ${failure}`, hint: probeHint(privileges, failure) }
}

function probeHint({ kernel, idMaps }: Privileges, failure: string): string {
  if (Bun.semver.satisfies(`${/^\d+\.\d+/.exec(kernel)?.[0]}.0`, '<5.12')) {
    return `upgrade from Linux ${kernel} to 5.12 or later`
  }
  if (failure.endsWith('ENOSPC')) return 'raise the limits on namespaces in /proc/sys/user'
  if (isUserNamespace(idMaps) && failure === 'mount proc: EPERM') {
    return (
      `the container hides parts of /proc, so the kernel refuses a new one; ${allowNesting}; ` +
      'in podman, add --security-opt unmask=ALL'
    )
  }
  if (isUserNamespace(idMaps) && /^(setgroups|open_tree .*): EPERM/.test(failure)) {
    return "create fnd's user namespace with a mount namespace, and with setgroups allowed"
  }
  if (failure.endsWith('EACCES')) {
    return (
      'let AppArmor or SELinux allow it; in Docker or podman, add --security-opt ' +
      `apparmor=unconfined or --security-opt label=disable; ${allowNesting}`
    )
  }
  if (/(EPERM|ENOSYS)$/.test(failure)) {
    return (
      'let the system call filter of the unit or container allow it; in Docker or podman, ' +
      'upgrade, or add --security-opt seccomp=unconfined'
    )
  }
  return 'check the host requirements in docs/topics/isolation.md, and restart fnd'
}
