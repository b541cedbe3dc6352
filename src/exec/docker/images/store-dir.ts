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
  return configuredRoot(join(root, 'etc/containerd/config.toml')) || '/var/lib/containerd'
}

function configuredRoot(file: string): string | undefined {
  if (!existsSync(file)) return undefined
  try {
    const config = Bun.TOML.parse(readFileSync(file, 'utf8'))
    return 'root' in config && typeof config.root === 'string' ? config.root : undefined
  } catch (cause) {
    // containerd reads the file only when it starts, so it may run while the file is broken.
    if (cause instanceof SyntaxError) return undefined
    throw cause
  }
}
