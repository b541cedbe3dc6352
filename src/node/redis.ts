/** Loads the Redis service when an app first uses it, and gives instances their `REDIS_URL`. */
import type { RedisReports } from '../api/functions/redis.ts'
import { FndError } from '../base/errors.ts'
import type { StartSpec } from '../exec/driver.ts'
import { floor } from '../model/floor.ts'
import type { RedisNodeDeps, RedisService } from '../redis/service.ts'
import type { WireRedisStatus } from '../wire/operations/status.ts'
import type { RedisReport } from '../wire/redis.ts'

export class RedisNode implements RedisReports, AsyncDisposable {
  readonly #deps: RedisNodeDeps
  #loading: Promise<RedisService> | undefined
  #service: RedisService | undefined
  #isClosed = false

  constructor(deps: RedisNodeDeps) {
    this.#deps = deps
    const { store, safeMode } = deps.cluster
    const update = () => {
      const isBelowFloor = store.state.clusterVersion() < floor.commandVersion
      if (this.#isClosed || safeMode.isOn || isBelowFloor) return
      if (this.#service !== undefined) this.#service.appsChanged()
      else if (store.state.redisApps().length > 0 || store.redis.isUsed) void this.#load()
    }
    store.onTable('redis_apps', update)
    store.onTable('cluster-versions', update)
    safeMode.onEnd(update)
    update()
  }

  /** Adds what an instance needs to reach Redis. Rejects with `FndError`. */
  async connect(spec: StartSpec): Promise<StartSpec> {
    return spec.redis === undefined ? spec : (await this.#ready()).connect(spec)
  }

  async urls(appId: string, requestHost: string) {
    return (await this.#ready()).urls(appId, requestHost)
  }

  async report(appId: string): Promise<RedisReport> {
    return (await this.#ready()).report(appId)
  }

  async countKeys(appId: string): Promise<number | undefined> {
    return (await this.#ready()).countKeys(appId)
  }

  async runCommands(appId: string, commands: Buffer): Promise<Buffer> {
    return (await this.#ready()).runCommands(appId, commands)
  }

  async bytesByApp(): Promise<ReadonlyMap<string, number>> {
    return this.#loading === undefined ? new Map() : (await this.#ready()).bytesByApp()
  }

  async waitForPeers(): Promise<void> {
    await (await this.#ready()).waitForPeers()
  }

  /** Undefined unless an app uses Redis. */
  status(): WireRedisStatus | undefined {
    return this.#service?.status()
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#isClosed = true
    await (await this.#loading)?.[Symbol.asyncDispose]()
  }

  async #ready(): Promise<RedisService> {
    if (this.#isClosed) throw new FndError('shutting-down')
    const service = await this.#load()
    service.updatePorts()
    return service
  }

  #load(): Promise<RedisService> {
    this.#loading ??= import('../redis/service.ts').then(({ RedisService }) => {
      this.#service = new RedisService(this.#deps)
      return this.#service
    })
    return this.#loading
  }
}
