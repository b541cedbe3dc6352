/**
 * Finds out which services listen on a port without declaring one. A server is restarted after any
 * exit, and overlaps with its next version. A service that never listens needs neither.
 */
import { existsSync, mkdirSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { contain } from '../../../base/faults.ts'
import type { FnSpec } from '../../driver.ts'
import { listeners } from '../../process/sockets/listeners.ts'
import { accepts } from '../../readiness/protocol.ts'
import type { ImageInfo } from '../images/images.ts'
import type { ContainerCommand } from './command.ts'

const pollMsMin = 100
const pollMsMax = 10_000
const probedPortsMax = 16

export function declaresNoPort({ service = {} }: FnSpec): boolean {
  return service.opensAnyPort === true && (service.port ?? service.tcpPorts) === undefined
}

export class ListeningServices {
  /**
   * Has a file for each function that has listened, because a container may exit while fnd is not
   * running.
   */
  readonly #dir: string
  readonly #onNotice: (detail: string) => void
  /** By function id: whether the function has a file in `#dir`. */
  readonly #known = new Map<string, boolean>()
  /** The running containers that have listened, with the keys of their specs. */
  readonly #servers = new Map<ContainerCommand, string>()

  constructor(dataDir: string, onNotice: (detail: string) => void) {
    this.#dir = join(dataDir, 'listening')
    this.#onNotice = onNotice
  }

  /** Whether no client can be using the instances of this spec. */
  isPortless(spec: FnSpec): boolean {
    return declaresNoPort(spec) && !this.#servers.values().some(key => key === spec.key)
  }

  /**
   * Whether any version of the function has listened on this node. Earlier versions count, because
   * a server may exit with 0 after a bad change.
   */
  hasListened(fnId: string): boolean {
    const known = this.#known.get(fnId) ?? existsSync(join(this.#dir, fnId))
    this.#known.set(fnId, known)
    return known
  }

  /** Polls until the container listens or exits, and less often as it gets older. */
  watch(spec: FnSpec, image: ImageInfo, command: ContainerCommand): void {
    contain({ operation: 'watching ports', app: spec.appName, fn: spec.fnName }, async () => {
      const startMs = performance.now()
      while (!(await listens(command, image))) {
        if (command.child.hasExited) return
        const pauseMs = Math.min(pollMsMax, pollMsMin + (performance.now() - startMs) / 50)
        await sleep(pauseMs, undefined, { ref: false })
      }
      this.#servers.set(command, spec.key)
      this.#remember(spec.fnId)
      await command.released
      this.#servers.delete(command)
    })
  }

  forget(fnId: string): void {
    this.#known.delete(fnId)
    rmSync(join(this.#dir, fnId), { force: true })
  }

  #remember(fnId: string): void {
    this.#known.set(fnId, true)
    try {
      mkdirSync(this.#dir, { recursive: true, mode: 0o700 })
      writeFileSync(join(this.#dir, fnId), '', { mode: 0o600 })
    } catch (cause) {
      this.#onNotice(`cannot record that function ${fnId} listens on a port: ${cause}`)
    }
  }
}

async function listens({ child, hostname }: ContainerCommand, image: ImageInfo): Promise<boolean> {
  if (hostname === undefined || child.hasExited) return false
  if (child.pid !== 0) return listeners(child.pid).some(one => !one.isLoopback)
  // fnd cannot see the container's processes, as when it runs in a container itself.
  const probes = image.ports.slice(0, probedPortsMax).map(port => accepts({ hostname, port }))
  return (await Promise.all(probes)).includes(true)
}
