/** Runs a cluster of the compiled fnd on loopback, with default settings. */

import { rmSync } from 'node:fs'
import { freePort } from '../test/launcher.ts'
import { startDelayProxy } from './delay.ts'
import { BenchServer } from './fnd.ts'
import type { HttpRequest } from './pump.ts'

export interface MemberStatus {
  readonly node_id: number
  readonly role: string
  readonly term: number
  readonly applied_index: number
  readonly state_hash: string
  readonly cluster: { readonly leader_id: number | null; readonly voters: readonly number[] }
}

export class BenchMember extends BenchServer {
  readonly peerPort: number

  constructor(
    port: number,
    peerPort: number,
    env: Readonly<Record<string, string>>,
    program?: string,
  ) {
    const own = {
      FND_PEER_LISTEN: `127.0.0.1:${peerPort}`,
      FND_LOG_LEVEL: 'error',
      FND_SPARE_WORKERS: '0',
    }
    super(port, { ...own, ...env }, program)
    this.peerPort = peerPort
  }

  async kill(): Promise<void> {
    await this.stop('SIGKILL')
  }

  async api(method: string, path: string, body?: unknown): Promise<Response> {
    return fetch(this.url + path, {
      method,
      headers: { authorization: `Bearer ${this.token}`, 'content-type': 'application/json' },
      body: body === undefined ? null : JSON.stringify(body),
    })
  }

  async status(): Promise<MemberStatus | undefined> {
    return this.api('GET', '/fnd/v1/status').then(
      response => (response.ok ? (response.json() as Promise<MemberStatus>) : undefined),
      () => undefined,
    )
  }

  async metrics(): Promise<string> {
    return (await fetch(`${this.url}/metrics`)).text()
  }
}

export class BenchCluster implements AsyncDisposable {
  readonly members: BenchMember[] = []
  readonly #proxies = new AsyncDisposableStack()

  /** Resolves when all are voters, or all but one of an even number. */
  static async start(
    count: number,
    env: Readonly<Record<string, string>> = {},
    roundTripMs = 0,
    program?: string,
  ): Promise<BenchCluster> {
    const cluster = new BenchCluster()
    for (let i = 0; i < count; i += 1) {
      const peerPort = await freePort()
      const own = { ...env }
      if (roundTripMs > 0) {
        const proxy = cluster.#proxies.use(await startDelayProxy(peerPort, roundTripMs))
        own.FND_ADVERTISE = `127.0.0.1:${proxy.port}`
      }
      const member = new BenchMember(await freePort(), peerPort, own, program)
      cluster.members.push(member)
      member.spawn(cluster.members[i - 1]?.peerPort)
      await member.waitUntilHealthy()
    }
    await cluster.waitUntilConverged()
    return cluster
  }

  get first(): BenchMember {
    const [first] = this.members
    if (first === undefined) throw new Error('a cluster has members')
    return first
  }

  get ports(): number[] {
    return this.members.map(member => member.port)
  }

  async leader(): Promise<BenchMember> {
    for (;;) {
      const running = this.members.filter(member => member.isRunning)
      for (const member of running) if ((await member.status())?.role === 'leader') return member
      await Bun.sleep(10)
    }
  }

  /** Waits until the voters are complete, and all agree on the leader and the applied index. */
  async waitUntilConverged(): Promise<void> {
    const voters = this.members.length - 1 + (this.members.length % 2)
    for (;;) {
      const all = await Promise.all(this.members.map(member => member.status()))
      const [first] = all
      const isConverged = all.every(
        status =>
          status !== undefined &&
          status.cluster.leader_id === first?.cluster.leader_id &&
          status.cluster.voters.length === voters &&
          status.applied_index === first.applied_index,
      )
      if (isConverged && first !== undefined && first.cluster.leader_id !== null) return
      await Bun.sleep(20)
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(this.members.map(member => member.kill()))
    await this.#proxies.disposeAsync()
    for (const { dir } of this.members) rmSync(dir, { recursive: true, force: true })
  }
}

/** Creates an app, and returns a PUT that sets a config value of `valueBytes` on it. */
export async function preparePut(member: BenchMember, valueBytes: number): Promise<HttpRequest> {
  const created = await member.api('POST', '/v2/apps', { name: 'bench', config: { v: '' } })
  if (!created.ok) throw new Error(`cannot create an app: ${await created.text()}`)
  const { id } = (await created.json()) as { id: string }
  return {
    kind: 'http',
    method: 'PUT',
    path: `/v2/apps/${id}`,
    headers: { authorization: `Bearer ${member.token}`, 'content-type': 'application/json' },
    body: JSON.stringify({ config: { v: 'v'.repeat(valueBytes) } }),
    tail: 3,
  }
}
