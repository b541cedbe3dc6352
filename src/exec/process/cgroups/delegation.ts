/**
 * Finds out whether systemd has left a cgroup of version 2 to fnd. Root can create groups in any
 * unit, but without `Delegate=yes` systemd stops the whole unit when the kernel kills a process in
 * one of them for its memory, and cannot start the unit's other commands.
 */
import { spawnSync } from 'node:child_process'
import { statSync } from 'node:fs'
import { basename, dirname } from 'node:path'
import { syscall } from '../../../linux/syscall.ts'

/** The extended attributes of a delegated group. Reading the first needs CAP_SYS_ADMIN. */
const marks = ['trusted.delegate', 'user.delegate']

export class NotDelegatedError extends Error {}

/** Throws `NotDelegatedError` if this is the group of a unit that does not delegate it. */
export function checkDelegation(dir: string): void {
  const unit = basename(dir)
  if (!/\.(service|scope)$/.test(unit)) return
  const isMarked = marks.some(name => syscall('getxattr', dir, name, 0, 0) > 0)
  // With `User=`, systemd gives a delegated group to that user.
  const isHandedOver = statSync(dir).uid !== statSync(dirname(dir)).uid
  if (isMarked || isHandedOver || saysDelegated(dir)) return
  throw new NotDelegatedError(`the systemd unit ${unit} lacks Delegate=yes`)
}

/** Asks systemd, whose older versions and user managers may leave no mark. */
function saysDelegated(dir: string): boolean {
  const manager = /\/user@\d+\.service\//.test(dir) ? '--user' : '--system'
  const args = [manager, 'show', '--property=Delegate', '--', basename(dir)]
  const { stdout } = spawnSync('systemctl', args, { encoding: 'utf8', timeout: 5000 })
  return stdout?.trim() === 'Delegate=yes'
}
