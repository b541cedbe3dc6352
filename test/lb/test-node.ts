/**
 * Runs nodes in this process, with real connections and runners. Functions are servers on unix
 * sockets, and the store is reduced to the rows that the balancer reads.
 */

import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { FndError } from '../../src/base/errors.ts'
import { IdSource } from '../../src/base/ids/ids.ts'
import { systemClock } from '../../src/base/time/clock.ts'
import { createCa } from '../../src/cluster/join/certificates.ts'
import type { IncomingRequest } from '../../src/cluster/link/exchanges/requests-in.ts'
import { PeerCalls } from '../../src/cluster/link/handlers.ts'
import type { CallRequest, FinishedCall } from '../../src/exec/calls/active-call.ts'
import type { Driver, FnSpec, Instance } from '../../src/exec/driver.ts'
import type { Cores } from '../../src/exec/host/host.ts'
import { Invocations } from '../../src/exec/invocations.ts'
import { Runner } from '../../src/exec/runner.ts'
import { Client } from '../../src/http/client/client.ts'
import type { FnResponse } from '../../src/http/client/exchange.ts'
import { type BalancerNode, openBalancer } from '../../src/node/balancer.ts'
import type { ClusterNode } from '../../src/node/cluster/cluster.ts'
import type { FnRoute } from '../../src/store/state/state.ts'
import { introduce, isConnectedToAll, startPeer, type TestPeer } from '../cluster/harness.ts'
import { specOf } from '../contract/driver.ts'
import { starterOf } from '../exec/start/plain-starter.ts'
import { aFn, anApp } from '../store/sample.ts'
import { until } from '../until.ts'

export type Handler = (request: Request, node: number) => Response | Promise<Response>

/** Starts servers instead of processes; counts the starts. */
class SocketDriver implements Driver {
  readonly name = 'socket'
  readonly #node: number
  readonly #handler: Handler
  readonly #dir = mkdtempSync(join(tmpdir(), 'fnd-lb-'))
  readonly #ends = new Set<() => void>()
  #isClosed = false
  starts = 0
  startMs = 0
  startGate: PromiseWithResolvers<void> | undefined

  constructor(node: number, handler: Handler) {
    this.#node = node
    this.#handler = handler
  }

  takes(): boolean {
    return true
  }

  async prepare(): Promise<void> {
    // There is nothing to fetch.
  }

  async start(_spec: FnSpec, id: string): Promise<Instance> {
    this.starts += 1
    await Bun.sleep(this.startMs)
    await this.startGate?.promise
    if (this.#isClosed) throw new FndError('init-failed')
    const socketPath = join(this.#dir, id)
    const server = Bun.serve({
      unix: socketPath,
      fetch: request => this.#handler(request, this.#node),
    })
    const exited = Promise.withResolvers<{ code: number; signal: null; outOfMemory: false }>()
    const end = () => {
      void server.stop(true)
      exited.resolve({ code: 0, signal: null, outOfMemory: false })
    }
    this.#ends.add(end)
    return {
      connect: limits => new Client(socketPath, limits),
      id,
      pid: 1,
      exited: exited.promise,
      memoryBytes: () => undefined,
      stop: async () => end(),
    }
  }

  isolation() {
    return { level: 'process', measures: [] } as const
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#isClosed = true
    for (const end of this.#ends) end()
    rmSync(this.#dir, { recursive: true })
  }
}

export interface TestResponse {
  readonly call: FinishedCall
  readonly text: string
  readonly error: FndError | undefined
}

export interface CallOptions {
  readonly headers?: string
  readonly body?: CallRequest['body']
  readonly signal?: AbortSignal
}

export class TestNode implements AsyncDisposable {
  readonly id: number
  readonly peer: TestPeer
  readonly calls: PeerCalls
  readonly driver: SocketDriver
  readonly balancing: BalancerNode
  readonly routes = new Map<string, FnRoute>()
  readonly runner: Runner
  readonly invocations: Invocations
  readonly #onNodes = new Set<() => void>()
  states: { id: number; state: string }[] = []

  constructor(id: number, peer: TestPeer, calls: PeerCalls, settings: Settings) {
    this.id = id
    this.peer = peer
    this.calls = calls
    this.driver = new SocketDriver(id, settings.handler)
    const { concurrency = 1, memoryMbMax = 1024, waitMs = 10_000 } = settings
    const ids = new IdSource(systemClock, { machine: BigInt(id), counter: 0 })
    this.runner = new Runner({
      clock: systemClock,
      ids,
      starter: starterOf(this.driver),
      headBytesMax: 65_536,
      bodyBytesMax: 0,
      pool: {
        memoryMbMax,
        startsMax: 4,
        cpus: 2,
        waitingPerFnMax: 1000,
        waitingMax: 1000,
        waitMs,
      },
      isSaturated: () => false,
      calls: { queued() {}, placed() {}, refused() {}, released() {} },
      instances: { begin() {}, end() {}, event() {} },
    })
    const invocations = new Invocations({
      runner: this.runner,
      pool: this.runner.pool,
      specOf: ({ fn }) =>
        specOf(fn.image, { key: `${fn.id} ${fn.updatedMs}`, fnId: fn.id, concurrency }),
    })
    this.invocations = invocations
    const store = {
      identity: { nodeId: id },
      routes: { fnById: (fnId: string) => this.routes.get(fnId) },
      versions: { byId: (fnId: string) => this.routes.get(fnId) },
      state: { nodes: () => this.states },
      onNodes: (listener: () => void) => this.#onNodes.add(listener),
      bundles: { onStored: () => undefined },
    }
    const cluster = { store, peers: peer.peers, safeMode: { isOn: false, onEnd: () => undefined } }
    this.balancing = openBalancer(cluster as unknown as ClusterNode, calls, {
      invocations,
      runner: this.runner,
      ids,
      cores: { busy: 0 } as Cores,
    })
  }

  setStates(states: { id: number; state: string }[]): void {
    this.states = states
    for (const listener of this.#onNodes) listener()
  }

  call(
    fnId: string,
    { headers = '', body = null, signal }: CallOptions = {},
  ): Promise<TestResponse> {
    const route = this.routes.get(fnId)
    if (route === undefined) throw new Error(`no function ${fnId}`)
    const { promise, resolve } = Promise.withResolvers<TestResponse>()
    const onResponse = async (call: FinishedCall, response: FnResponse) => {
      const text = await new Response(response.body as Uint8Array<ArrayBuffer>).text()
      resolve({ call, text, error: undefined })
    }
    this.balancing.balancer.call(route, {
      headers,
      body,
      length: undefined,
      caller: { signal: signal ?? new AbortController().signal },
      onResponse: (call, response) => void onResponse(call, response),
      onFailure: (call, error) => resolve({ call, text: '', error }),
    })
    return promise
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.balancing[Symbol.dispose]()
    this.peer.peers.stop()
    await this.runner.drain(0)
    await this.driver[Symbol.asyncDispose]()
  }
}

export interface Settings {
  readonly handler: Handler
  readonly concurrency?: number
  readonly memoryMbMax?: number
  readonly waitMs?: number
}

export class TestCluster implements AsyncDisposable {
  readonly nodes: readonly TestNode[]

  private constructor(nodes: readonly TestNode[]) {
    this.nodes = nodes
  }

  /** Resolves when all know each other's load. */
  static async start(count: number, settings: Settings): Promise<TestCluster> {
    const ca = await createCa('test', Date.now())
    const nodes = await Promise.all(
      Array.from({ length: count }, async (_, at) => {
        const calls = new PeerCalls()
        const invoke = (request: IncomingRequest) => calls.handlers.invoke?.(request)
        const peer = await startPeer({
          authority: ca,
          nodeId: at + 1,
          handlers: { ...calls.handlers, invoke },
          events: { takesCalls: (id, isReady) => calls.takesCalls(id, isReady) },
        })
        return new TestNode(at + 1, peer, calls, settings)
      }),
    )
    introduce(nodes.map(({ peer }) => peer))
    const cluster = new TestCluster(nodes)
    cluster.setStates({})
    await until(() => nodes.every(({ peer }) => isConnectedToAll(peer)))
    cluster.define('f')
    const knowsAll = ({ balancing, routes }: TestNode) => {
      const route = routes.get('f') as FnRoute
      const { seen } = balancing.balancer.explain(route)
      return seen.length === count && seen.every(({ exclusion: out }) => out === undefined)
    }
    await until(() => nodes.every(knowsAll), 'every node knows the load of all others')
    return cluster
  }

  node(id: number): TestNode {
    const node = this.nodes[id - 1]
    if (node === undefined) throw new Error(`there is no node ${id}`)
    return node
  }

  setStates(states: Readonly<Record<number, string>>): void {
    const rows = this.nodes.map(({ id }) => ({ id, state: states[id] ?? 'active' }))
    for (const node of this.nodes) node.setStates(rows)
  }

  define(id: string, updatedMs = 1000, on: readonly TestNode[] = this.nodes): void {
    const route = { app: anApp('a'), fn: aFn(id, 'a', { updatedMs }) }
    for (const { routes } of on) routes.set(id, route)
  }

  get starts(): number {
    return this.nodes.reduce((sum, { driver }) => sum + driver.starts, 0)
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const node of this.nodes) await node[Symbol.asyncDispose]()
  }
}
