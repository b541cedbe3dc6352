/**
 * Keeps other machines from the host's loopback addresses, also if `route_localnet` is set. The
 * kernel reports no change of that setting, so the table exists for as long as the node runs.
 */
import { randomBytes } from 'node:crypto'
import { readdirSync } from 'node:fs'
import { isSystemError, SyscallError } from '../linux/errors.ts'
import { Table } from '../linux/nftables/table.ts'
import { readOrEmpty } from '../linux/own-cgroups.ts'
import { loopbackTable } from './host-rules.ts'
import { isLasting, refusalOf } from './open-table.ts'

export interface LoopbackGap {
  /** The interfaces that have `route_localnet`. The name `all` stands for every one. */
  readonly interfaces: readonly string[]
  /** Why fnd has no table. */
  readonly reason: string
}

const settingsDir = '/proc/sys/net/ipv4/conf'
/** These lead to no other machine. `default` applies only to interfaces that are created later. */
const harmless = ['default', 'lo', 'loopback0']

export class LoopbackGuard implements Disposable {
  /** The table, or the reason why there is none. */
  readonly #table: Table<never> | string

  constructor() {
    try {
      this.#table = new Table(loopbackTable(`fnd-loopback-${randomBytes(4).toString('hex')}`))
    } catch (cause) {
      if (!(cause instanceof SyscallError)) throw cause
      const { message } = cause
      this.#table = isLasting(cause) ? refusalOf(cause) : message
    }
  }

  /** Undefined if the table or the kernel keeps other machines out. */
  gap(): LoopbackGap | undefined {
    if (typeof this.#table !== 'string') return undefined
    const interfaces = interfacesWithRouteLocalnet()
    return interfaces.length === 0 ? undefined : { interfaces, reason: this.#table }
  }

  [Symbol.dispose](): void {
    if (typeof this.#table !== 'string') this.#table[Symbol.dispose]()
  }
}

function interfacesWithRouteLocalnet(): string[] {
  try {
    return readdirSync(settingsDir)
      .filter(name => !harmless.includes(name))
      .filter(name => Number(readOrEmpty(`${settingsDir}/${name}/route_localnet`)) !== 0)
  } catch (cause) {
    // Some sandboxes hide these settings.
    if (!isSystemError(cause)) throw cause
    return []
  }
}
