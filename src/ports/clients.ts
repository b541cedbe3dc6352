/** Admits, counts and reports the clients that connect to this node's private ports. */
import type { Clock } from '../base/time/clock.ts'
import type { Metrics } from '../metrics/metrics.ts'
import type { Warning } from '../model/warnings/health.ts'
import type { PrivatePort } from './listeners.ts'
import type { Target } from './peer-streams.ts'
import type { Relay } from './relay.ts'
import type { SocketSide } from './socket-side.ts'

export interface ClientLimits {
  readonly perApp: number
  readonly perNode: number
}

export type Destination = Pick<PrivatePort, 'appName' | 'fnId' | 'port'> & Pick<Target, 'isSetup'>

/** The connections that the kernel carries. They cost fnd nothing, so no limit applies to them. */
export interface DirectClients {
  count(fnId?: string): readonly { readonly appName: string; readonly count: number }[]
}

interface AppClients {
  /** The open connections, each with the id of the function that it leads to. */
  readonly open: Map<SocketSide, string>
  readonly refused: { limit: number; unavailable: number }
  limitedMs: number
}

const warnedMs = 300_000

export class Clients implements Disposable {
  readonly #relay: Pick<Relay, 'join'>
  readonly #clock: Clock
  readonly #limits: ClientLimits
  /** By app name. */
  readonly #apps = new Map<string, AppClients>()
  #count = 0

  constructor(relay: Pick<Relay, 'join'>, clock: Clock, limits: ClientLimits) {
    this.#relay = relay
    this.#clock = clock
    this.#limits = limits
  }

  async accept(client: SocketSide, { appName, fnId, port, isSetup }: Destination): Promise<void> {
    const app = this.#appOf(appName)
    if (app.open.size >= this.#limits.perApp || this.#count >= this.#limits.perNode) {
      app.refused.limit += 1
      app.limitedMs = this.#clock.monotonicMs()
      return client.reset()
    }
    app.open.set(client, fnId)
    this.#count += 1
    client.onClosed = () => {
      app.open.delete(client)
      this.#count -= 1
    }
    let isJoined = false
    try {
      isJoined = await this.#relay.join(client, { fnId, port, isSetup })
    } finally {
      if (!isJoined) {
        app.refused.unavailable += 1
        client.reset()
      }
    }
  }

  countOf(appName: string, fnId: string): number {
    return [...(this.#apps.get(appName)?.open.values() ?? [])].filter(id => id === fnId).length
  }

  /** Forgets the apps that have neither ports nor clients. */
  keepOnly(ports: readonly Pick<PrivatePort, 'appName'>[]): void {
    const names = new Set(ports.map(({ appName }) => appName))
    for (const [name, { open }] of this.#apps) {
      if (!names.has(name) && open.size === 0) this.#apps.delete(name)
    }
  }

  register(metrics: Pick<Metrics, 'add'>, direct: DirectClients): void {
    metrics.add({
      name: 'fnd_tcp_connections',
      samples: () => {
        const counts = new Map(Array.from(this.#apps, ([app, { open }]) => [app, open.size]))
        for (const { appName, count } of direct.count())
          counts.set(appName, (counts.get(appName) ?? 0) + count)
        return Array.from(counts, ([app, value]) => ({ labels: { app }, value }))
      },
    })
    metrics.add({
      name: 'fnd_tcp_refused_total',
      samples: () =>
        [...this.#apps].flatMap(([app, { refused }]) =>
          Object.entries(refused).map(([reason, value]) => ({ labels: { app, reason }, value })),
        ),
    })
  }

  warnings(): Warning[] {
    const { perApp, perNode } = this.#limits
    return [...this.#apps]
      .filter(([, { limitedMs }]) => this.#clock.monotonicMs() - limitedMs < warnedMs)
      .map(([name]) => ({
        subject: name,
        code: 'private-port-full',
        message: `connections to the private ports of ${name} were refused: a node takes ${perApp} for an app, and ${perNode} in all`,
        hint: 'use smaller connection pools, and close unused connections',
      }))
  }

  [Symbol.dispose](): void {
    for (const { open } of this.#apps.values()) for (const client of open.keys()) client.abort()
  }

  #appOf(name: string): AppClients {
    return this.#apps.getOrInsertComputed(name, () => ({
      open: new Map(),
      refused: { limit: 0, unavailable: 0 },
      limitedMs: -Infinity,
    }))
  }
}
