/** The node's table on the host, which is created at its first use, and what it cannot close. */
import { randomBytes } from 'node:crypto'
import { constants } from 'node:os'
import type { Logger } from '../base/log.ts'
import type { Config } from '../config/config.ts'
import { whyNetworksAreClosed } from '../exec/docker/enter-network.ts'
import type { ExecParts } from '../exec/parts.ts'
import { SyscallError } from '../linux/errors.ts'
import { Table } from '../linux/nftables/table.ts'
import type { FirewallGaps } from '../model/firewall-gaps.ts'
import { defaultTtl } from './host-routes.ts'
import { type HostSet, hostTable } from './rulesets.ts'

export interface FirewallDeps {
  readonly config: Config
  readonly log: Logger
  readonly exec: ExecParts
}

const { EMFILE, ENFILE, ENOBUFS, ENOMEM, EPERM } = constants.errno
/** These pass, so they must not turn the firewall off for good. */
const shortages = [EMFILE, ENFILE, ENOBUFS, ENOMEM]

export class Firewall implements Disposable {
  /** That of a packet which the host has forwarded for a machine like itself. */
  readonly foreignTtl = defaultTtl() - 1
  readonly #deps: FirewallDeps
  /** The table, or the reason why this host can have none. */
  #opened: Table<HostSet> | string | undefined
  readonly #openContainers = new Set<{ readonly reason: string }>()
  readonly #logged = new Set<string>()

  constructor(deps: FirewallDeps) {
    this.#deps = deps
  }

  /** Throws a system error if the host is short of resources. */
  table(): Table<HostSet> | undefined {
    this.#opened ??= this.#open()
    return typeof this.#opened === 'string' ? undefined : this.#opened
  }

  /** False if the host allows none. After a shortage, the driver meets and reports it itself. */
  mayExist(): boolean {
    try {
      return this.table() !== undefined
    } catch (cause) {
      if (!(cause instanceof SyscallError)) throw cause
      return true
    }
  }

  /** Reports a container without rules, until the result is disposed of. */
  addOpenContainer(reason: string): Disposable {
    if (!this.#logged.has(reason)) {
      this.#deps.log.warn(
        { detail: reason },
        'a container runs without a firewall and service names',
      )
    }
    this.#logged.add(reason)
    const container = { reason }
    this.#openContainers.add(container)
    return { [Symbol.dispose]: () => void this.#openContainers.delete(container) }
  }

  gaps(): FirewallGaps {
    const { config, exec } = this.#deps
    if (!this.mayExist()) return { node: String(this.#opened) }
    if (exec.docker.engine.state.kind !== 'up') return {}
    const [open] = this.#openContainers
    return { containers: whyNetworksAreClosed(config.docker) ?? open?.reason }
  }

  [Symbol.dispose](): void {
    if (typeof this.#opened === 'object') this.#opened[Symbol.dispose]()
    this.#opened = 'fnd has stopped'
  }

  #open(): Table<HostSet> | string {
    if (this.#deps.exec.driver.isolation().level === 'process') {
      return "instances run as fnd's own user, at the isolation level process"
    }
    try {
      return new Table(hostTable(`fnd-${randomBytes(4).toString('hex')}`, this.foreignTtl))
    } catch (cause) {
      return refusalOf(cause)
    }
  }
}

/** Says why a table could not be created. Throws the error again unless that reason is lasting. */
export function refusalOf(cause: unknown): string {
  if (!(cause instanceof SyscallError) || shortages.includes(cause.errno)) throw cause
  if (cause.errno === EPERM) return 'fnd lacks CAP_NET_ADMIN, which nftables needs'
  return `the kernel refuses fnd's rules, which need Linux 5.13 with nftables; ${cause.message}`
}
