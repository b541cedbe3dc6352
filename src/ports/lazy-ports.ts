/** Private ports as the rest of the node sees them. Their code is loaded when an app has one. */
import { contain } from '../base/faults.ts'
import type { FnSpec } from '../exec/driver.ts'
import { hasTcpPorts, referencesIn, resolveReferences } from '../model/private-ports.ts'
import type { FnRoute } from '../store/state/state.ts'
import type { PrivatePorts, PrivatePortsDeps } from './private-ports.ts'

export class LazyPorts implements AsyncDisposable {
  readonly #routes = new Map<string, FnRoute>()
  readonly #deps = Promise.withResolvers<PrivatePortsDeps>()
  #loading: Promise<PrivatePorts> | undefined
  #loaded: PrivatePorts | undefined
  #isClosed = false

  start(deps: PrivatePortsDeps): void {
    this.#deps.resolve(deps)
    deps.cluster.store.routes.follow(({ fnId, after }) => {
      const hadPorts = this.#routes.delete(fnId)
      const versions = [after?.fn, after?.rollout?.previous]
      if (after && versions.some(one => one && hasTcpPorts(one))) this.#routes.set(fnId, after)
      else if (!hadPorts) return
      if (this.#isClosed) return
      contain({ operation: 'opening private ports' }, async () => (await this.#load()).update())
    })
  }

  /** Adds what an instance needs to reach its app's ports. Its `env` includes the secrets. */
  async connect(spec: FnSpec): Promise<FnSpec> {
    const hasPorts =
      spec.service?.tcpPorts !== undefined ||
      this.#routes.values().some(({ app }) => app.id === spec.appId)
    if (this.#isClosed || (!hasPorts && referencesIn(spec.env).length === 0)) return spec
    const env = resolveReferences(spec.appId, spec.env)
    const { state } = (await this.#deps.promise).cluster.store
    const triggers = state.triggers({ appId: spec.appId, fnId: spec.fnId }, { after: '', limit: 1 })
    return (await this.#load()).connect({ ...spec, env, hasTrigger: triggers.length > 0 })
  }

  connectionsOf(fnId: string): number {
    return this.#loaded?.connectionsOf(fnId) ?? 0
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#isClosed = true
    const ports = await this.#loading
    ports?.[Symbol.dispose]()
  }

  #load(): Promise<PrivatePorts> {
    this.#loading ??= this.#deps.promise.then(async deps => {
      const { PrivatePorts } = await import('./private-ports.ts')
      this.#loaded = new PrivatePorts(deps, this.#routes)
      return this.#loaded
    })
    return this.#loading
  }
}
