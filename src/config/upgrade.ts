/**
 * Tells a running server that its next stop is part of an upgrade, so that it leaves containers
 * running. A file is used instead of a signal, which would end a server of an earlier release. The
 * package's `postinst` writes the same file.
 */
import { rmSync, statSync, writeFileSync } from 'node:fs'
import type { Config } from './config.ts'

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

/** The settings that are built into a service's container, which cannot outlive their change. */
export function containerSettingsOf({ docker, exec, tls, ...config }: Config): string {
  return JSON.stringify([
    [config.dataDir, config.host, config.port, config.publicUrl, tls !== undefined],
    [docker.host, docker.networks, docker.isRootForbidden, docker.labelTag, docker.fsMbMax],
    [docker.lockedMemoryBytesMax, docker.pendingSignalsMax, docker.messageQueueBytesMax],
    [exec.pidsMax, exec.openFilesMax],
  ])
}
