/**
 * Three machines that share a virtual IP, and clients of that address. Used by tests and a bench.
 */

import { connect } from 'node:net'
import { getPriority, setPriority } from 'node:os'
import { until } from '../../until.ts'
import { run } from '../chaos/hosts.ts'
import { Cluster, type Member } from '../chaos/member.ts'
import { cutLink, goodLink } from '../chaos/switch.ts'

export const port = 8080

export class VirtualIpCluster implements AsyncDisposable {
  readonly cluster: Cluster
  readonly v4: string
  readonly v6: string
  /** The serve options with which `start` starts a member. */
  flags: (member: Member) => readonly string[]

  private constructor(cluster: Cluster) {
    this.cluster = cluster
    const { clientAddress, network } = cluster.machines
    const prefix = `fd00:231:${clientAddress.split('.')[2]}::`
    this.v4 = clientAddress.replace(/\d+$/, '100')
    this.v6 = `${prefix}100`
    this.flags = () => ['--virtual-ip', `${this.v4}/24,${this.v6}/64`, '--listen', `[::]:${port}`]
    const add = (host: number, device: string) =>
      `ip address add ${prefix}${host}/64 dev ${device} nodad`.split(' ')
    run(add(254, `${network.prefix}0`))
    for (const { machine } of cluster.members) run(machine.inside(add(machine.index, 'eth0')))
  }

  /** Creates the machines without starting fnd on them. */
  static async bare(count: number, env: Record<string, string> = {}): Promise<VirtualIpCluster> {
    return new VirtualIpCluster(await Cluster.prepare(count, 1, env))
  }

  get members(): Member[] {
    return this.cluster.members
  }

  /** Resolves when all members are voters. */
  async form(): Promise<void> {
    const { cluster } = this
    await this.start(cluster.first)
    const join = ['--join', cluster.first.peerAddress, '--join-token', await cluster.joinToken()]
    for (const member of this.members.slice(1)) await this.start(member, join)
    await cluster.waitUntilHealthy()
  }

  async start(member: Member, more: readonly string[] = []): Promise<void> {
    await member.start([...this.flags(member), ...more])
    member.login()
  }

  /** The members whose kernel has one of the addresses. */
  holders(): Member[] {
    return this.members.filter(({ machine }) => {
      const shown = run(machine.inside(['ip', '-brief', 'address']))
      return shown.includes(`${this.v4}/`) || shown.includes(`${this.v6}/`)
    })
  }

  /** Waits until one member alone has the addresses, and this process reaches it at both. */
  waitForHolder(other?: Member): Promise<Member> {
    return until(
      async () => {
        const [holder, second] = this.holders()
        if (holder === undefined || holder === other || second !== undefined) return undefined
        const hosts = [this.v4, `[${this.v6}]`]
        const names = await Promise.all(hosts.map(host => this.#nameAt(host, holder.token)))
        return names.every(name => name === holder.name) && holder
      },
      'one node holds the virtual IP',
      // Without announcements, the client's neighbour cache would take longer to correct itself.
      12_000,
    )
  }

  async #nameAt(host: string, token: string): Promise<string | undefined> {
    const response = await fetch(`http://${host}:${port}/metrics`, {
      headers: { authorization: `Bearer ${token}` },
      keepalive: false,
      signal: AbortSignal.timeout(1000),
    }).catch(() => undefined)
    const text = await response?.text().catch(() => undefined)
    if (text?.includes('\nfnd_virtual_ip_held 1') !== true) return undefined
    const neighbor = run(['ip', 'neighbour', 'show', host.replace(/[[\]]/g, '')])
    return `m${Number(/lladdr 02:00:00:00:00:(\d\d)/.exec(neighbor)?.[1])}`
  }

  /**
   * Lets this process and the switch run before the servers and other tests. A client that waits
   * 200 ms for a core looks idle, and a handover rightly closes its connection.
   */
  prioritizeClients(): Disposable {
    const restore = new DisposableStack()
    for (const pid of [process.pid, this.cluster.machines.network.pid]) {
      restore.adopt(getPriority(pid), before => setPriority(pid, before))
      setPriority(pid, -15)
    }
    return restore
  }

  /** Cuts a machine off from the others and from the clients, or connects it again. */
  unplug({ machine }: Member, isUnplugged = true): void {
    const { network } = this.cluster.machines
    for (let other = 0; other <= this.members.length; other += 1) {
      network.set(machine.index, other, isUnplugged ? cutLink : goodLink)
      network.set(other, machine.index, isUnplugged ? cutLink : goodLink)
    }
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.cluster[Symbol.asyncDispose]()
  }
}

export interface Tally {
  answered: number
  /** Error codes, such as ECONNREFUSED and ECONNRESET. */
  readonly failures: string[]
  slowestMs: number
}

/**
 * Sends requests in sequence, without retries. With `isKeepAlive` it reuses its connection until a
 * response has `Connection: close`. Returns a function that stops it.
 */
export function startClient(host: string, isKeepAlive: boolean): () => Promise<Tally> {
  const tally: Tally = { answered: 0, failures: [], slowestMs: 0 }
  const request = `GET /healthz HTTP/1.1\r\nHost: fnd\r\n\r\n`
  let isStopped = false
  const converse = () =>
    new Promise<void>(resolve => {
      const socket = connect({ host, port })
      let [text, sentMs] = ['', performance.now()]
      const finish = (failure?: string) => {
        if (failure !== undefined) tally.failures.push(failure)
        socket.removeAllListeners('end').destroy()
        resolve()
      }
      socket.setTimeout(10_000, () => finish('timeout'))
      socket.on('error', (error: NodeJS.ErrnoException) => finish(error.code ?? error.message))
      socket.on('end', () => finish('closed'))
      socket.on('data', async chunk => {
        text += chunk
        if (!text.endsWith('}')) return
        tally.answered += 1
        tally.slowestMs = Math.max(tally.slowestMs, performance.now() - sentMs)
        if (isStopped || !isKeepAlive || /^connection: close/im.test(text)) return finish()
        await Bun.sleep(2)
        ;[text, sentMs] = ['', performance.now()]
        socket.write(request)
      })
      socket.write(request)
    })
  const running = (async () => {
    while (!isStopped) await converse().then(() => Bun.sleep(2))
  })()
  return async () => {
    isStopped = true
    await running
    return tally
  }
}
