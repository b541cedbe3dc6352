/** What `fnd doctor` advises when functions run without namespaces. */
import { existsSync, readFileSync } from 'node:fs'

const sysctl = 'apparmor_restrict_unprivileged_userns'
const remedy = 'start fnd as root with CAP_SYS_ADMIN, on Linux 5.12 or later'

export function isolationHint(sysctlDir = '/proc/sys/kernel'): string {
  if (!mayRestrictUserNamespaces(`${sysctlDir}/${sysctl}`)) return remedy
  // Turning the sysctl off is the usual advice for sandboxes, and would only weaken the host.
  return `${remedy}; leave kernel.${sysctl} as it is: fnd creates no user namespaces`
}

function mayRestrictUserNamespaces(path: string): boolean {
  try {
    return readFileSync(path, 'utf8').trim() !== '0'
  } catch {
    // The sysctl is absent, or this user may not read it.
    return existsSync(path)
  }
}
