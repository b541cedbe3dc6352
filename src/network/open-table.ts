/** Creates a table with the best rules that the kernel accepts. */
import { constants } from 'node:os'
import { SyscallError } from '../linux/errors.ts'
import type { TableDefinition } from '../linux/nftables/messages.ts'
import type { QueueModule } from '../linux/nftables/rules.ts'
import { Table } from '../linux/nftables/table.ts'
import type { Redirect } from './rulesets.ts'

export interface OpenedTable<SetName extends string> {
  readonly table: Table<SetName>
  /** Set if the table only filters, and cannot redirect service names. */
  readonly whyNoNames?: string | undefined
}

const { EMFILE, ENFILE, ENOBUFS, ENOMEM, EPERM } = constants.errno
/** These errors are temporary, so they must not turn the firewall off for good. */
const shortages = [EMFILE, ENFILE, ENOBUFS, ENOMEM]

/** Throws `SyscallError` if the host is short of resources, or refuses even the filter. */
export function openTable<SetName extends string>(
  definitionOf: (redirect: Redirect) => TableDefinition<SetName>,
): OpenedTable<SetName> {
  let whyNoNames: string | undefined
  for (const redirect of ['rewrite', 'nat'] as const) {
    try {
      return { table: new Table(definitionOf(redirect)) }
    } catch (cause) {
      if (!isLasting(cause)) throw cause
      whyNoNames = `the kernel allows neither changes to packets nor NAT; ${cause.message}`
    }
  }
  return { table: new Table(definitionOf('none')), whyNoNames }
}

/** Tries both queue modules, because a kernel may have only one of them. Throws `SyscallError`. */
export function openQueueingTable<SetName extends string>(
  definitionOf: (module: QueueModule) => TableDefinition<SetName>,
): Table<SetName> {
  try {
    return new Table(definitionOf('xt_NFQUEUE'))
  } catch (cause) {
    if (!isLasting(cause)) throw cause
    return new Table(definitionOf('nft_queue'))
  }
}

/** Says why a table could not be created. Throws the error again unless that reason is lasting. */
export function refusalOf(cause: unknown): string {
  if (!isLasting(cause)) throw cause
  if (cause.errno === EPERM) return 'fnd lacks CAP_NET_ADMIN, which nftables needs'
  return `the kernel refuses fnd's rules, which need Linux 5.13 with nftables; ${cause.message}`
}

export function isLasting(cause: unknown): cause is SyscallError {
  return cause instanceof SyscallError && !shortages.includes(cause.errno)
}
