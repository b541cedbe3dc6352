/** Finds the directory in which a daemon on this machine keeps its images. */
import { existsSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import type { EngineFacts } from '../daemon/engine.ts'

const systemSocket = '/run/containerd/containerd.sock'

/**
 * The machine's own containerd has a directory that Docker's `data-root` does not move, and that no
 * API reports. A containerd that Docker has started itself stays below `data-root`.
 */
export function imageDirOf(
  facts: Pick<EngineFacts, 'rootDir' | 'isRootless' | 'hasContainerdStore' | 'containerdSocket'>,
  root = '/',
): string {
  const usesSystemContainerd =
    facts.containerdSocket?.endsWith(systemSocket) ?? existsSync(join(root, systemSocket))
  if (!facts.hasContainerdStore || facts.isRootless || !usesSystemContainerd) return facts.rootDir
  const file = join(root, 'etc/containerd/config.toml')
  const [topLevel = ''] = existsSync(file) ? readFileSync(file, 'utf8').split(/^\s*\[/m) : []
  return /^\s*root\s*=\s*["']([^"']+)/m.exec(topLevel)?.[1] ?? '/var/lib/containerd'
}
