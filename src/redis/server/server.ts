/** The connections of this node, by app, and the passwords that admit them. */

import { FndError } from '../../base/errors.ts'
import * as is from '../../base/shape.ts'
import { systemClock } from '../../base/time/clock.ts'
import { withTimeout } from '../../base/time/wait.ts'
import { inBody, inHead } from '../../cluster/link/formats.ts'
import { joinLists, PeerMethod } from '../../cluster/link/peer-method.ts'
import type { Peers } from '../../cluster/link/types.ts'
import type { RedisConfig } from '../../config/redis.ts'
import type { Transport } from '../../http/server/transport.ts'
import type { Bytes } from '../../store/redis/codec.ts'
import type { Totals } from '../data/totals.ts'
import { type InfoSections, keyCountsIn, parseInfo } from '../info.ts'
import type { PubSub } from '../pubsub/pubsub.ts'
import { error, type Reply } from '../reply.ts'
import type { TimeShare, Work } from '../time-share.ts'
import type { OnFault, Session } from '../types.ts'
import { Buffers, type BuffersDeps } from './buffers.ts'
import {
  type Client,
  type ClientFilter,
  isClientFilter,
  type LimitName,
  limitNames,
  type ServerContext,
} from './client.ts'
import { describeClient, matchesFilter, wrongPassword } from './client-commands.ts'
import { Connection } from './connection.ts'
import { Traffic } from './traffic.ts'

export const clientsMethod = new PeerMethod('redis.clients', {
  request: inHead(is.object({ appId: is.text, filter: isClientFilter, isKill: is.boolean })),
  response: inBody(is.array(is.text)),
  timeoutMs: 3000,
})

export interface ClientsQuery {
  readonly appId: string
  readonly filter: ClientFilter
  readonly isKill: boolean
}

export interface RedisServerDeps {
  readonly config: RedisConfig
  readonly nodeId: number
  readonly peers: Pick<Peers, 'call' | 'states'>
  readonly pubsub: PubSub
  readonly share: TimeShare
  readonly keys: Pick<ServerContext, 'session' | 'usedBytes' | 'totals'>
  /** Applies the changes that other nodes have acknowledged, if it can. Never rejects. */
  readonly catchUp: () => Promise<void>
  readonly isUpgradePending: () => boolean
  readonly onEvicted: BuffersDeps['onEvicted']
  readonly onFault: OnFault
}

const loginMsMax = 30_000
const anonymousMin = 1024
const noClients: ReadonlySet<Client> = new Set()

export class RedisServer implements ServerContext {
  readonly config: RedisConfig
  readonly pubsub: PubSub
  readonly share: TimeShare
  readonly buffers: Buffers
  readonly onFault: OnFault
  readonly limitHits = new Map<LimitName, number>(limitNames.map(name => [name, 0]))
  commands = 0
  port = 0
  readonly #deps: RedisServerDeps
  /** By the hash of the password, so that the time of a lookup says nothing about a password. */
  #appIds = new Map<string, string>()
  readonly #clients = new Map<string, Set<Client>>()
  /** Connections that have not authenticated, oldest first, each with its deadline. */
  readonly #anonymous = new Map<Client, Timer>()
  readonly #traffic = new Map<string, Traffic>()
  #accepted = 0

  constructor(deps: RedisServerDeps) {
    this.#deps = deps
    this.config = deps.config
    this.pubsub = deps.pubsub
    this.share = deps.share
    this.buffers = new Buffers(deps)
    this.onFault = deps.onFault
  }

  get isUpgradePending(): boolean {
    return this.#deps.isUpgradePending()
  }

  /** Sets the password of each app, and closes the connections that used any other. */
  setPasswords(passwords: ReadonlyMap<string, string>): void {
    const old = this.#appIds
    this.#appIds = new Map([...passwords].map(([appId, password]) => [hashOf(password), appId]))
    for (const [hash, appId] of old) {
      if (!this.#appIds.has(hash)) for (const client of this.localClients(appId)) client.close()
    }
    for (const appId of this.#traffic.keys()) if (!passwords.has(appId)) this.#traffic.delete(appId)
  }

  accept(transport: Transport, address: string): void {
    // With the node in the high bits, ids are unique in the cluster.
    const id = this.#deps.nodeId * 2 ** 32 + (++this.#accepted % 2 ** 32)
    try {
      this.#awaitLogin(new Connection(this, transport, id, address))
    } catch (cause) {
      this.onFault(cause, 'Redis connection')
      transport.destroy()
    }
  }

  async logIn(client: Client, password: Bytes): Promise<Reply | undefined> {
    const hash = hashOf(password)
    // The password may just have been issued through another node.
    if (!this.#appIds.has(hash)) await this.#deps.catchUp()
    const appId = this.#appIds.get(hash)
    if (appId === undefined || client.isClosed) return wrongPassword
    if (appId === client.appId) return undefined
    const { connections } = this.config
    if (this.localClients(appId).size >= connections) {
      this.countLimit('connections')
      this.trafficOf(appId).rejectedConnections += 1
      const limit = `the app has ${connections} on this node (FND_REDIS_MAX_CONNECTIONS)`
      client.close(error(`ERR max number of clients reached: ${limit}`))
      return wrongPassword
    }
    this.#forget(client)
    client.appId = appId
    this.trafficOf(appId).connections += 1
    this.#clients.set(appId, (this.#clients.get(appId) ?? new Set()).add(client))
    return undefined
  }

  logOut(client: Client): void {
    this.#forget(client)
    client.appId = ''
    if (!client.isClosed) this.#awaitLogin(client)
  }

  session(appId: string): Session {
    return this.#deps.keys.session(appId)
  }

  usedBytes(appId: string): number {
    return this.#deps.keys.usedBytes(appId)
  }

  totals(appId: string): Totals {
    return this.#deps.keys.totals(appId)
  }

  /** The keys of all databases. Undefined if there is no leader. */
  async countKeys(appId: string): Promise<number | undefined> {
    const info = await this.leaderInfo(appId)
    return (
      info &&
      keyCountsIn(info)
        .values()
        .reduce((sum, count) => sum + count, 0)
    )
  }

  async leaderInfo(appId: string, timeoutMs?: number): Promise<InfoSections | undefined> {
    const session = this.session(appId)
    try {
      const asked = session.execute([{ command: ['info'] }], 2)
      const replies = timeoutMs === undefined ? asked : withTimeout(systemClock, asked, timeoutMs)
      const [reply = ''] = (await replies) ?? []
      return reply.startsWith('$') ? parseInfo(reply) : undefined
    } catch (cause) {
      if (cause instanceof FndError) return undefined
      throw cause
    } finally {
      session.close()
    }
  }

  localClients(appId: string): ReadonlySet<Client> {
    return this.#clients.get(appId) ?? noClients
  }

  async findClients(appId: string, filter: ClientFilter, isKill: boolean): Promise<string[]> {
    const query: ClientsQuery = { appId, filter, isKill }
    const others = await clientsMethod.gather(this.#deps.peers, query)
    return [...(await this.findLocalClients(query)), ...joinLists(others)]
  }

  findLocalClients(query: ClientsQuery): string[] | Promise<string[]> {
    return this.share.perform(query.appId, this.#describeClients(query))
  }

  *#describeClients({ appId, filter, isKill }: ClientsQuery): Work<string[]> {
    const lines: string[] = []
    for (const client of [...this.localClients(appId)]) {
      if (!matchesFilter(client, filter)) continue
      lines.push(describeClient(client))
      // A client that kills itself gets the reply first.
      if (isKill) setImmediate(() => this.share.run(appId, () => client.close()))
      yield
    }
    return lines
  }

  /** Calls `run` once the app's clients have room for more replies than those received so far. */
  whenRoom(appId: string, run: () => void): void {
    this.share.runLater(appId, () => this.buffers.of(appId).whenRoom(run))
  }

  countLimit(limit: LimitName): void {
    this.limitHits.set(limit, (this.limitHits.get(limit) ?? 0) + 1)
  }

  countCommand(appId: string): void {
    this.commands += 1
    this.trafficOf(appId).commands += 1
  }

  trafficOf(appId: string): Traffic {
    let traffic = this.#traffic.get(appId)
    if (traffic === undefined) {
      traffic = new Traffic()
      this.#traffic.set(appId, traffic)
    }
    return traffic
  }

  closeAll(): void {
    this.setPasswords(new Map())
    for (const client of this.#anonymous.keys()) client.close()
  }

  #awaitLogin(client: Client): void {
    const giveUp = (late: Client | undefined) =>
      late?.close(error('NOAUTH the connection did not authenticate in time'))
    if (this.#anonymous.size >= Math.max(anonymousMin, this.config.connections)) {
      giveUp(this.#anonymous.keys().next().value)
    }
    this.#anonymous.set(client, setTimeout(giveUp, loginMsMax, client).unref())
  }

  #forget(client: Client): void {
    clearTimeout(this.#anonymous.get(client))
    this.#anonymous.delete(client)
    const siblings = this.#clients.get(client.appId)
    siblings?.delete(client)
    if (siblings?.size === 0) this.#clients.delete(client.appId)
    client.resetState()
  }
}

function hashOf(password: Bytes): string {
  return Bun.CryptoHasher.hash('sha256', password, 'base64')
}
