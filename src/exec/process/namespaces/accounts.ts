/**
 * Gives the uid of an instance a name and a home, without which LibreOffice and many other programs
 * fail. In the root, /etc/passwd and /etc/group are links to each instance's own files.
 */
import { readFileSync } from 'node:fs'
import { ignoreCodes } from '../../../base/errors.ts'
import { MS_NODEV, MS_NOEXEC, MS_NOSUID } from '../../../linux/constants.ts'
import type { Script } from '../../../linux/syscall.ts'

export const accountsDir = '/.fnd/accounts'
export const accountFiles = ['passwd', 'group'] as const

/** The texts of the host's files. */
export type HostAccounts = Readonly<Record<(typeof accountFiles)[number], string>>

export function readHostAccounts(): HostAccounts {
  const read = (path: string) => ignoreCodes(['ENOENT'], () => readFileSync(path, 'utf8')) ?? ''
  return { passwd: read('/etc/passwd'), group: read('/etc/group') }
}

/** The instance's line comes before those of the host. Only root can write to the files. */
export function addAccounts(script: Script, host: HostAccounts, uid: number, home: string): void {
  script
    .must('umask', 0o22)
    .must('mount', 'tmpfs', accountsDir, 'tmpfs', MS_NOSUID | MS_NODEV | MS_NOEXEC, 'mode=0755')
    .writeFile(`${accountsDir}/passwd`, `app:x:${uid}:${uid}::${home}:/bin/sh\n${host.passwd}`)
    .writeFile(`${accountsDir}/group`, `app:x:${uid}:\n${host.group}`)
}
