/** What the commands that a node answers by itself can see and change. */

import * as is from '../../base/shape.ts'
import type { RedisConfig } from '../../config/redis.ts'
import type { Bytes } from '../../store/redis/codec.ts'
import { fitsArity } from '../command-table.ts'
import type { Totals } from '../data/totals.ts'
import type { InfoSections } from '../info.ts'
import type { PubSub } from '../pubsub/pubsub.ts'
import { error, type Reply } from '../reply.ts'
import type { TimeShare } from '../time-share.ts'
import type { Args, OnFault, Protocol, Session } from '../types.ts'
import type { Buffers } from './buffers.ts'
import type { Selection } from './selection.ts'
import type { Subscriptions } from './subscriptions.ts'
import type { Traffic } from './traffic.ts'

export const limitNames = [
  'bytes',
  'value',
  'script_steps',
  'script_memory',
  'connections',
  'pipeline',
  'backlog',
  'buffers',
  'subscriptions',
] as const
export type LimitName = (typeof limitNames)[number]

/** Selects connections of one app. Fields that are absent match all. */
export type ClientFilter = is.Infer<typeof isClientFilter>
export const isClientFilter = is.object({
  ids: is.optional(is.array(is.number)),
  address: is.optional(is.text),
  type: is.optional(is.text),
  exceptId: is.optional(is.number),
})

export interface ServerContext {
  readonly config: RedisConfig
  readonly pubsub: PubSub
  readonly share: TimeShare
  readonly buffers: Buffers
  readonly port: number
  /** The cluster is below `databasesSince`. */
  readonly isUpgradePending: boolean
  session(appId: string): Session
  usedBytes(appId: string): number
  /** As far as this node has applied the log. */
  totals(appId: string): Totals
  /** The leader's part of `INFO`. Undefined if there is no leader, or no reply in time. */
  leaderInfo(appId: string, timeoutMs?: number): Promise<InfoSections | undefined>
  trafficOf(appId: string): Traffic
  /** Selects the client's app by the password. Returns the error if that is refused. */
  logIn(client: Client, password: Bytes): Promise<Reply | undefined>
  logOut(client: Client): void
  localClients(appId: string): ReadonlySet<Client>
  /** Describes the matching connections on all reachable nodes, and may close them. */
  findClients(appId: string, filter: ClientFilter, isKill: boolean): Promise<string[]>
  countLimit(limit: LimitName): void
  countCommand(appId: string): void
  readonly onFault: OnFault
}

export interface Client {
  readonly server: ServerContext
  readonly id: number
  readonly address: string
  readonly openedMs: number
  /** `''` until the client has authenticated. */
  appId: string
  protocol: Protocol
  name: Bytes
  readonly library: { name: Bytes; version: Bytes }
  readonly selection: Selection
  readonly subscriptions: Subscriptions
  readonly lastCommand: string
  readonly lastCommandMs: number
  readonly isBlocked: boolean
  /** The number of queued commands, or -1 outside a transaction. */
  readonly queuedCount: number
  readonly backlogBytes: number
  readonly isClosed: boolean
  /** Queues a reply. Output is held until the running command has finished. */
  reply(reply: Reply): void
  /** Ends the transaction, the watches and the subscriptions. */
  resetState(): void
  /** Sends the pending output and `last`, and closes the connection. */
  close(last?: Reply): void
}

export interface LocalCommand {
  /** The number of words with the name. A negative number is a minimum. */
  readonly arity: number
  /** `open`: needs no authentication. `subscribed`: allowed for a RESP2 subscriber. */
  readonly flags?: readonly ('open' | 'subscribed' | 'no-multi')[]
  /** Returns undefined if it has replied by itself. */
  run(client: Client, args: Args): Reply | undefined | Promise<Reply | undefined>
}

export type LocalCommands = Readonly<Record<string, LocalCommand>>

export const syntaxError = error('ERR syntax error')

export function arityError(name: string): Reply {
  return error(`ERR wrong number of arguments for '${name}' command`)
}

/** A command whose second word selects one of `table`. Their arities count both names. */
export function withSubcommands(name: string, table: LocalCommands): LocalCommand {
  return {
    arity: -2,
    run(client, args) {
      const given = args[1] ?? ''
      const key = given.toLowerCase()
      if (key === 'help') return Object.keys(table).map(one => `${name} ${one}`.toUpperCase())
      const command = Object.hasOwn(table, key) ? table[key] : undefined
      if (command === undefined) {
        const hint = `Try ${name.toUpperCase()} HELP.`
        return error(`ERR unknown subcommand '${given.slice(0, 128)}'. ${hint}`)
      }
      const fits = fitsArity(command.arity, args.length)
      return fits ? command.run(client, args.slice(2)) : arityError(`${name}|${key}`)
    },
  }
}
