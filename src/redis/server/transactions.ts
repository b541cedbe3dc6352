/** A connection's part of transactions: queued commands, watched keys, and `INFO` among them. */

import type { Bytes } from '../../store/redis/codec.ts'
import { commandTable, nameOf } from '../command-table.ts'
import { qualifiedKey } from '../databases.ts'
import { encodeReply } from '../reply.ts'
import { isRestore, requestBytesMax, restoreBytesMax } from '../sizes.ts'
import type { Args, Session } from '../types.ts'
import type { Client } from './client.ts'
import { localCommands } from './server-commands.ts'

export interface Transaction {
  readonly commands: Args[]
  bytes: number
  /** A command was refused, so `EXEC` will run none. */
  isAborted: boolean
  /** Known only once the transaction is too large for other commands. */
  hasRestore?: boolean
}

/** Some clients send every pipeline as a transaction, so one must have room for a dump too. */
export function fitsSizeLimit(transaction: Transaction): boolean {
  if (transaction.bytes <= requestBytesMax) return true
  transaction.hasRestore ??= transaction.commands.some(isRestore)
  return transaction.hasRestore && transaction.bytes <= restoreBytesMax
}

/** About what a watched key takes in memory beside its name. */
const watchOverhead = 256
/** The leader refuses more. */
const watchedKeysMax = 100_000

/** The leader keeps the watches. The keys are listed here too, so that they count for the app. */
export class WatchedKeys {
  bytes = 0
  readonly #keys = new Set<Bytes>()

  add(database: number, keys: Args): void {
    for (const name of keys.slice(0, watchedKeysMax)) {
      const key = qualifiedKey(database, name)
      if (!this.#keys.has(key)) this.bytes += key.length + watchOverhead
      this.#keys.add(key)
    }
  }

  clear(): void {
    if (this.bytes > 0) this.#keys.clear()
    this.bytes = 0
  }
}

/** Whether the connection must do something once the transaction has run. */
export function isMixed(commands: readonly Args[]): boolean {
  return commands.some(args => !isForLeader(args) || nameOf(args) === 'select')
}

function isForLeader([name = '']: Args): boolean {
  // The leader's `INFO` has only the figures about keys.
  return commandTable.has(name.toLowerCase()) && name.toLowerCase() !== 'info'
}

/**
 * Returns the encoded reply. The leader echoes a marker in place of a command such as `INFO`, which
 * then runs here. `SELECT` runs on both sides. `hold` is told of each further part of the reply.
 */
export async function runMixedTransaction(
  client: Client,
  session: Session,
  commands: readonly Args[],
  hold: (bytes: number) => void,
): Promise<Bytes> {
  const marker = crypto.randomUUID()
  const transaction = commands.map(args => (isForLeader(args) ? args : ['echo', marker]))
  const database = client.selection.use()
  const [reply = ''] = await session.execute([{ transaction, database }], client.protocol)
  hold(reply.length)
  // A transaction that was aborted has not selected a database either.
  if (!/^\*\d/.test(reply)) return reply
  const parts = reply.split(encodeReply(marker, 2)).values()
  let text = parts.next().value ?? ''
  for (const args of commands) {
    if (nameOf(args) === 'select') client.selection.select(args[1] ?? '')
    if (isForLeader(args)) continue
    const command = localCommands.get(args[0]?.toLowerCase() ?? '')
    const run = () => (client.isClosed ? undefined : command?.run(client, args))
    const own = await client.server.share.call(client.appId, run)
    if (client.isClosed) break
    const encoded = encodeReply(own ?? null, client.protocol)
    hold(encoded.length)
    text += encoded + parts.next().value
  }
  return text
}
