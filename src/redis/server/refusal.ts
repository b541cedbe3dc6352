/** Decides whether a connection, in its present state, may run a command. */

import { checkCommand, commandTable, fitsArity } from '../command-table.ts'
import { parseDatabase } from '../databases.ts'
import { error, type Reply } from '../reply.ts'
import type { Args } from '../types.ts'
import {
  arityError,
  type Client,
  type LimitName,
  type LocalCommand,
  type ServerContext,
} from './client.ts'
import type { ParseFailure, ParserLimits } from './parser.ts'
import { transactionArities } from './server-commands.ts'

/** For commands that this node answers, which take each argument in one step. */
const localArgumentsMax = 100_001
/** These must work without a database, so that a transaction is discarded as a whole. */
const transactionFrames = new Set(['multi', 'exec', 'discard'])

export function refusalOf(
  client: Client,
  name: string,
  local: LocalCommand | undefined,
  args: Args,
): Reply | undefined {
  if (client.appId === '' && !local?.flags?.includes('open')) {
    return error('NOAUTH Authentication required.')
  }
  const arity = local?.arity ?? transactionArities.get(name) ?? commandTable.get(name)?.arity
  if (arity === undefined) return checkCommand(args)
  if (!fitsArity(arity, args.length)) return arityError(name)
  if (local !== undefined && args.length > localArgumentsMax) {
    return error(`ERR '${name}' can have at most ${localArgumentsMax - 1} arguments; split it`)
  }
  if (client.queuedCount >= 0 && local?.flags?.includes('no-multi')) {
    return error('ERR Command not allowed inside a transaction')
  }
  if (client.protocol === 3 || client.subscriptions.size === 0) {
    return databaseRefusalOf(client, name, local !== undefined, args)
  }
  if (local?.flags?.includes('subscribed')) return undefined
  const allowed = '(P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET'
  return error(`ERR Can't execute '${name}': only ${allowed} are allowed in this context`)
}

function databaseRefusalOf(client: Client, name: string, isLocal: boolean, args: Args) {
  const { selection } = client
  if (!isLocal) {
    const { refusal } = selection
    return refusal === undefined || transactionFrames.has(name) ? undefined : refusal
  }
  // A leader of 0.9.0 would refuse only the `SELECT`, and run the rest in database 0.
  const isQueuedSelect = name === 'select' && client.queuedCount >= 0
  return isQueuedSelect ? selection.refusalFor(parseDatabase(args[1] ?? '')) : undefined
}

export function tooLargeError(failure: ParseFailure['failure'], limits: ParserLimits): Reply {
  return error(
    failure === 'argument-too-large'
      ? `ERR an argument is larger than ${limits.argumentBytes} bytes; raise FND_REDIS_MAX_VALUE`
      : `ERR the command is larger than ${limits.requestBytes} bytes; split it`,
  )
}

const limitInError = /^-OOM |FND_REDIS_MAX_(VALUE|SCRIPT_STEPS|SCRIPT_MEMORY)/

/** Counts the limit at which the leader has refused a command, if its error names one. */
export function countLimitIn(reply: string, server: Pick<ServerContext, 'countLimit'>): void {
  const match = limitInError.exec(reply)
  if (match !== null) server.countLimit((match[1]?.toLowerCase() ?? 'bytes') as LimitName)
}
