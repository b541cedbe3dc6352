/**
 * The Redis service: the replicated keys, pub/sub, the connections and their ports.
 *
 * A client connects to any node (`server/`), which sends its commands to the leader in batches
 * (`replication/`). The leader runs them in a thread (`commands/`), and logs the rows that they
 * changed, not the commands. Every node applies those rows, and the client gets its reply once they
 * are committed. Small reads are answered by the client's node, after it has caught up with the
 * leader. Pub/sub goes from node to node, and needs neither the log nor a leader.
 */

import { join } from 'node:path'
import { FndError, ignoreOperational, StartError } from '../base/errors.ts'
import { asFndError, contain, reportFault } from '../base/faults.ts'
import type { Logger } from '../base/log.ts'
import { type Address, formatAddress, isLoopback } from '../base/parse/address.ts'
import * as is from '../base/shape.ts'
import { systemClock } from '../base/time/clock.ts'
import { withTimeout } from '../base/time/wait.ts'
import { inHead, nothing } from '../cluster/link/formats.ts'
import type { PeerCalls } from '../cluster/link/handlers.ts'
import { PeerMethod } from '../cluster/link/peer-method.ts'
import type { ClusterParts } from '../cluster/parts.ts'
import type { Config } from '../config/config.ts'
import { listenInNetworkOf, whyNetworksAreClosed } from '../exec/docker/network/enter-network.ts'
import type { StartSpec } from '../exec/driver.ts'
import { hasOwnRedisUrl } from '../exec/specs/secrets.ts'
import type { OpenAddresses } from '../health/addresses.ts'
import type { SafeMode } from '../health/safe-mode.ts'
import type { TlsTerminator } from '../http/server/tls.ts'
import type { Metrics } from '../metrics/metrics.ts'
import type { App, Fn } from '../model/objects.ts'
import { fnSettings } from '../model/settings/settings.ts'
import type { Warning } from '../model/warnings/health.ts'
import type { SecretBox } from '../store/secrets.ts'
import { type KeptKeys, ownerOfRedisPassword, type RedisApp } from '../store/state/kinds/redis.ts'
import type { WireRedisStatus } from '../wire/operations/status.ts'
import type { RedisReport } from '../wire/redis.ts'
import { runAdminCommands } from './admin-commands.ts'
import { databasesSince } from './databases.ts'
import { fullnessWarnings, registerRedisMetrics } from './monitoring.ts'
import { openRedis } from './open.ts'
import { pubSubMethod } from './pubsub/peer-stream.ts'
import type { PubSub } from './pubsub/pubsub.ts'
import type { RedisKeys } from './replication/open.ts'
import { openPort, openRememberedPort, type Port } from './server/ports.ts'
import { clientsMethod, type RedisServer } from './server/server.ts'

export interface RedisNodeDeps {
  readonly config: Config
  readonly log: Logger
  readonly cluster: ClusterParts & { readonly secrets: SecretBox; readonly safeMode: SafeMode }
  readonly peerCalls: PeerCalls
  readonly metrics: Metrics
  readonly addresses: OpenAddresses
  /** The certificates of the HTTP listener also serve Redis on an address other than loopback. */
  readonly tls: TlsTerminator | undefined
}

const catchUpMethod = new PeerMethod('redis.catch-up', {
  request: inHead(is.count),
  response: nothing({}),
  timeoutMs: 3000,
})

export class RedisService implements AsyncDisposable {
  readonly #deps: RedisNodeDeps
  readonly #pubsub: PubSub
  readonly #keys: RedisKeys
  readonly #server: RedisServer
  #apps: readonly RedisApp[]
  #generations: ReadonlyMap<string, string>
  /** Also has the apps whose Redis is turned off, because the keys of all others are removed. */
  #storedGenerations: ReadonlyMap<string, string>
  #passwords = new Map<string, string>()
  #plainPort: Port | undefined
  #tlsPort: Port | undefined
  #portError: string | undefined
  #isClosed = false

  constructor(deps: RedisNodeDeps) {
    this.#deps = deps
    const { config, log, cluster, peerCalls, metrics } = deps
    const { store, peers, readBarrier } = cluster
    const nameOf = (appId = '') => store.routes.appById(appId)?.name
    this.#apps = store.state.redisApps()
    this.#generations = generationsOf(this.#apps)
    this.#storedGenerations = generationsOf([...this.#apps, ...store.state.allKeptKeys()])
    const { keys, pubsub, server } = openRedis({
      config: config.redis,
      store,
      peers,
      apps: () => this.#storedGenerations,
      isUpgradePending: () => store.state.clusterVersion() < databasesSince,
      catchUp: () => readBarrier.linearize().catch(ignoreOperational),
      onEvicted: (appId, connections, reason) =>
        log.warn(
          { app: nameOf(appId), connections, reason },
          'closed Redis connections that held too much memory',
        ),
      onFault: (cause, operation, appId) =>
        void reportFault(cause, { operation, app: nameOf(appId) }),
    })
    this.#keys = keys
    this.#pubsub = pubsub
    this.#server = server
    const unit = { operation: 'Redis pub/sub' }
    peerCalls.onChange(() => contain(unit, () => this.#isClosed || pubsub.probe()))
    peerCalls.handlers.register({
      calls: {
        ...pubSubMethod.serve(({ head, body }, from) =>
          Promise.try(() => pubsub.receive(from, head, body)).catch(cause => {
            throw asFndError(cause, unit)
          }),
        ),
        ...clientsMethod.serve(query => server.findLocalClients(query)),
        ...catchUpMethod.serve(index => readBarrier.atLeast(index)),
      },
    })
    registerRedisMetrics(metrics, this.#server, () => this.#enabledApps())
    cluster.problems.add(() => this.#problems())
    cluster.problems.addForCluster(() => fullnessWarnings(this.#server, this.#enabledApps()))
    this.appsChanged()
  }

  appsChanged(): void {
    const { state } = this.#deps.cluster.store
    this.#apps = state.redisApps()
    this.#generations = generationsOf(this.#apps)
    this.#storedGenerations = generationsOf([...this.#apps, ...state.allKeptKeys()])
    this.#keys.appsChanged()
    this.#passwords = new Map(
      this.#apps.flatMap(app => {
        const password = this.#decrypt(app)
        return password === undefined ? [] : [[app.appId, password]]
      }),
    )
    this.#server.setPasswords(this.#passwords)
    this.updatePorts()
  }

  /** Opens the ports while an app uses Redis, and closes them otherwise. Retries what failed. */
  updatePorts(): void {
    contain({ operation: 'Redis listener' }, () => this.#updatePorts())
  }

  /** Resolves when the reachable nodes have applied what this one has. */
  async waitForPeers(): Promise<void> {
    const { peers, readBarrier } = this.#deps.cluster
    await catchUpMethod.gather(peers, readBarrier.appliedIndex)
  }

  connect(spec: StartSpec): StartSpec {
    // Redis may have been disabled since the spec was made; the instance is then replaced.
    if (!this.#generations.has(spec.appId)) return spec
    const { url, local_url } = this.urls(spec.appId, '')
    const withUrl = (REDIS_URL: string) => ({ ...spec, env: { ...spec.env, REDIS_URL } })
    // An instance that does not use Redis must still run. One that does fails with this host name.
    if (spec.network === 'none') return withUrl('redis://no-redis-with-network-none.invalid')
    if (!isContainer(spec)) return withUrl(local_url)
    if (whyNetworksAreClosed(this.#deps.config.docker) !== undefined) {
      return withUrl(url === local_url ? 'redis://no-redis-see-fnd-status.invalid' : url)
    }
    const address = this.#requirePlainPort()
    const listen = () => openPort(this.#server, address)
    return { ...withUrl(local_url), listenInside: pid => listenInNetworkOf(pid, listen) }
  }

  /** Throws `FndError`. `requestHost` is a name under which this node was reached, or `''`. */
  urls(appId: string, requestHost: string): { url: string; local_url: string } {
    if (!this.#generations.has(appId)) throw new FndError('redis-not-enabled')
    const password = this.#passwords.get(appId)
    if (password === undefined) throw new FndError('redis-unavailable', { detail: unreadable })
    const urlOf = (scheme: string, address: Address) =>
      `${scheme}://default:${password}@${formatAddress(address)}`
    const local_url = urlOf('redis', this.#requirePlainPort())
    const host = requestHost || this.#publicHost()
    if (this.#tlsPort === undefined || host === '') return { url: local_url, local_url }
    return { url: urlOf('rediss', { host, port: this.#tlsPort.port }), local_url }
  }

  async report(appId: string): Promise<RedisReport> {
    const { config, cluster } = this.#deps
    if (!this.#generations.has(appId)) throw new FndError('redis-not-enabled')
    const [keys, clients] = await Promise.all([
      this.#server.countKeys(appId),
      this.#server.findClients(appId, {}, false),
    ])
    const topics = this.#pubsub.topicsOf(appId)
    const routes = [...cluster.store.routes.all()].filter(({ app }) => app.id === appId)
    return {
      address: formatAddress(this.#requirePlainPort()),
      keys: keys ?? null,
      bytes: this.#keys.usedBytes(appId),
      bytes_max: config.redis.appBytes,
      connections: clients.length,
      channels: topics.channel.size + topics.pattern.size + topics.shard.size,
      not_connected: routes.flatMap(({ app, fn }) => {
        const reason = this.#whyNotConnected(app, fn)
        return reason === undefined ? [] : [{ fn: fn.name, reason }]
      }),
    }
  }

  countKeys(appId: string): Promise<number | undefined> {
    return this.#server.countKeys(appId)
  }

  async runCommands(appId: string, commands: Buffer): Promise<Buffer> {
    return Buffer.from(await runAdminCommands(this.#server, appId, commands), 'latin1')
  }

  bytesByApp(): ReadonlyMap<string, number> {
    return new Map(Array.from(this.#generations.keys(), id => [id, this.#keys.usedBytes(id)]))
  }

  status(): WireRedisStatus | undefined {
    if (this.#apps.length === 0) return undefined
    const sum = (of: (appId: string) => number) =>
      this.#apps.reduce((total, { appId }) => total + of(appId), 0)
    return {
      apps: this.#apps.length,
      bytes: sum(appId => this.#keys.usedBytes(appId)),
      connections: sum(appId => this.#server.localClients(appId).size),
      addresses: [this.#plainPort, this.#tlsPort].flatMap(port =>
        port ? formatAddress(port) : [],
      ),
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#isClosed = true
    this.updatePorts()
    this.#pubsub[Symbol.dispose]()
    // The last messages, and the counts that are now zero.
    await withTimeout(systemClock, this.#pubsub.flushed(), 500)
    await this.#keys[Symbol.asyncDispose]()
  }

  #updatePorts(): void {
    const { config, log, tls } = this.#deps
    const server = this.#server
    if (this.#apps.length === 0 || this.#isClosed) {
      for (const port of [this.#plainPort, this.#tlsPort]) port?.[Symbol.dispose]()
      this.#plainPort = this.#tlsPort = this.#portError = undefined
      this.#reportPorts()
      return server.closeAll()
    }
    const { listen } = config.redis
    const isFixed = listen !== undefined && isLoopback(listen.host)
    try {
      this.#plainPort ??= isFixed
        ? openPort(server, listen)
        : openRememberedPort(server, join(config.dataDir, 'redis.port'))
      server.port = this.#plainPort.port
      if (listen !== undefined && !isFixed && tls !== undefined) {
        this.#tlsPort ??= openPort(server, listen, tls)
      }
      this.#portError = undefined
    } catch (err) {
      if (!(err instanceof Error && 'code' in err)) throw err
      if (this.#portError === undefined) log.error({ err }, 'failed to open the Redis port')
      this.#portError = `cannot listen on ${listen ? formatAddress(listen) : 'loopback'}: ${err.code}`
    }
    this.#reportPorts()
  }

  #reportPorts(): void {
    this.#deps.addresses.set('redis', this.#plainPort)
    this.#deps.addresses.set('redis-tls', this.#tlsPort)
  }

  #requirePlainPort(): Port {
    if (this.#plainPort !== undefined) return this.#plainPort
    const detail = `${this.#portError}; free the port, or change FND_REDIS_LISTEN`
    throw new FndError('redis-unavailable', { detail })
  }

  #publicHost(): string {
    return URL.parse(this.#deps.config.publicUrl)?.hostname.replace(/^\[|\]$/g, '') ?? ''
  }

  #decrypt({ appId, sealed }: RedisApp): string | undefined {
    try {
      return this.#deps.cluster.secrets.open(sealed, ownerOfRedisPassword(appId))
    } catch (cause) {
      if (cause instanceof StartError) return undefined
      throw cause
    }
  }

  #enabledApps(): App[] {
    return this.#apps.flatMap(({ appId }) => this.#deps.cluster.store.routes.appById(appId) ?? [])
  }

  #whyNotConnected(app: App, fn: Fn): string | undefined {
    const { state } = this.#deps.cluster.store
    if (hasOwnRedisUrl(app, fn, state.secretsFor(app.id, fn.id))) return 'it has its own REDIS_URL'
    if (fnSettings(fn.annotations).network === 'none') return 'its network is none'
    return isContainer(fn) ? this.#whyNoContainers() : undefined
  }

  #whyNoContainers(): string | undefined {
    if (this.#tlsPort !== undefined && this.#publicHost() !== '') return undefined
    return whyNetworksAreClosed(this.#deps.config.docker)
  }

  #problems(): Warning[] {
    const problems: Warning[] = []
    const add = (message: string, hint: string) =>
      problems.push({ code: 'redis-unavailable', message, hint })
    if (this.#portError !== undefined) {
      add(`Redis ${this.#portError}`, 'free the port, or change FND_REDIS_LISTEN and restart fnd')
      this.updatePorts()
    }
    for (const { id, name } of this.#enabledApps()) {
      if (!this.#passwords.has(id)) add(`app ${name}: ${unreadable}`, `fnd redis rotate ${name}`)
    }
    const reason = this.#whyNoContainers()
    if (reason === undefined) return problems
    for (const { app, fn } of this.#deps.cluster.store.routes.all()) {
      if (!this.#generations.has(app.id) || this.#whyNotConnected(app, fn) !== reason) continue
      add(
        `the containers of ${app.name}/${fn.name} cannot reach Redis: ${reason}`,
        'set FND_REDIS_LISTEN and FND_PUBLIC_URL to serve them over TLS, or give them their own REDIS_URL',
      )
    }
    return problems
  }
}

const unreadable = 'the Redis password was encrypted with a different secrets.key'

function generationsOf(apps: readonly KeptKeys[]): Map<string, string> {
  return new Map(apps.map(({ appId, generation }) => [appId, generation]))
}

function isContainer({ image }: { readonly image: string }): boolean {
  return !image.startsWith('bundle:')
}
