/**
 * Tells a running server that its next stop is part of an upgrade, so that it leaves containers
 * running. A file is used instead of a signal, which would end a server of an earlier release. The
 * package's `postinst` writes the same file.
 */
import { rmSync, statSync, writeFileSync } from 'node:fs'

/** The file of an installer that was killed must not affect a later stop. */
const validMs = 60_000

function pathOf(pid: number): string {
  return `/run/fnd-upgrade.${pid}`
}

/** Disposing of the result removes the file. */
export function announceUpgrade(pid: number): Disposable {
  writeFileSync(pathOf(pid), '')
  return { [Symbol.dispose]: () => rmSync(pathOf(pid), { force: true }) }
}

export function isUpgradeAnnounced(pid: number): boolean {
  const stats = statSync(pathOf(pid), { throwIfNoEntry: false })
  return stats !== undefined && Date.now() - stats.mtimeMs < validMs
}
