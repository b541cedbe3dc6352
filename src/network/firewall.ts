/**
 * Owns the node's nftables table on the host, which is created at its first use, and reports what
 * the firewall leaves open.
 */
import { randomBytes } from 'node:crypto'
import type { Logger } from '../base/log.ts'
import type { Config } from '../config/config.ts'
import { whyNetworksAreClosed } from '../exec/docker/network/enter-network.ts'
import type { ExecParts } from '../exec/parts.ts'
import { SyscallError } from '../linux/errors.ts'
import type { Table } from '../linux/nftables/table.ts'
import type { FirewallGaps } from '../model/network/firewall-gaps.ts'
import { Refusals } from './host/refusals.ts'
import { Senders } from './host/senders.ts'
import { defaultTtl } from './host-routes.ts'
import { type HostSet, hostTable } from './host-rules.ts'
import { LoopbackGuard } from './loopback-guard.ts'
import { type OpenedTable, openTable, refusalOf } from './open-table.ts'
import { whyNoGate } from './port-gate.ts'

export interface FirewallDeps {
  readonly config: Config
  readonly log: Logger
  readonly exec: ExecParts
}

const containerWarnings = {
  containers: 'a container runs without a firewall and service names',
  names: 'a container runs without service names',
}
type ContainerGap = keyof typeof containerWarnings

export class Firewall implements Disposable {
  /** The TTL of a packet that the host has forwarded for a machine with the same default TTL. */
  readonly foreignTtl = defaultTtl() - 1
  readonly loopback = new LoopbackGuard()
  /** These are set together with the table. */
  refusals: Refusals | undefined
  senders: Senders | undefined
  readonly #deps: FirewallDeps
  /** The table, or the reason why this host can have none. */
  #opened: OpenedTable<HostSet> | string | undefined
  readonly #containerGaps = new Set<{ readonly kind: ContainerGap; readonly reason: string }>()
  readonly #logged = new Set<string>()
  #allowsGate = false

  constructor(deps: FirewallDeps) {
    this.#deps = deps
  }

  /** Throws a system error if the host is short of resources. */
  table(): Table<HostSet> | undefined {
    this.#opened ??= this.#open()
    return typeof this.#opened === 'string' ? undefined : this.#opened.table
  }

  /**
   * False if the host allows no firewall. True if the host is only short of resources, because the
   * driver then gets the same error and reports it.
   */
  mayExist(): boolean {
    try {
      return this.table() !== undefined
    } catch (cause) {
      if (!(cause instanceof SyscallError)) throw cause
      return true
    }
  }

  /** Reports what a container lacks, until the result is disposed of. */
  addContainerGap(kind: ContainerGap, reason: string): Disposable {
    if (!this.#logged.has(reason)) this.#deps.log.warn({ detail: reason }, containerWarnings[kind])
    this.#logged.add(reason)
    const gap = { kind, reason }
    this.#containerGaps.add(gap)
    return { [Symbol.dispose]: () => void this.#containerGaps.delete(gap) }
  }

  /**
   * Returns why the host allows no `PortGate`, or undefined. A failure is not cached, because the
   * operator may load the kernel modules later.
   */
  whyNoGate(): string | undefined {
    if (this.#allowsGate || !this.mayExist()) return undefined
    const reason = whyNoGate()
    this.#allowsGate = reason === undefined
    return reason
  }

  gaps(): FirewallGaps {
    const { config, exec } = this.#deps
    if (!this.mayExist()) return { node: String(this.#opened) }
    const reasonOf = (kind: ContainerGap) =>
      this.#containerGaps.values().find(one => one.kind === kind)?.reason
    const onHost = typeof this.#opened === 'object' ? this.#opened.whyNoNames : undefined
    const names = onHost ?? reasonOf('names')
    if (exec.docker.engine.state.kind !== 'up') return { names }
    return { names, containers: whyNetworksAreClosed(config.docker) ?? reasonOf('containers') }
  }

  [Symbol.dispose](): void {
    if (typeof this.#opened === 'object') this.#opened.table[Symbol.dispose]()
    this.#opened = 'fnd has stopped'
    this.refusals?.[Symbol.dispose]()
    this.senders?.[Symbol.dispose]()
    this.loopback[Symbol.dispose]()
  }

  #open(): OpenedTable<HostSet> | string {
    if (this.#deps.exec.driver.isolation().level === 'process') {
      return "instances run as fnd's own user, at the isolation level process"
    }
    const name = `fnd-${randomBytes(4).toString('hex')}`
    try {
      this.refusals ??= new Refusals()
      this.senders ??= new Senders()
      const logGroups = { refusals: this.refusals.logGroup, senders: this.senders.logGroup }
      return openTable(redirect => hostTable(name, this.foreignTtl, redirect, logGroups))
    } catch (cause) {
      return refusalOf(cause)
    }
  }
}
