/** Counts and ends the direct connections between the containers of one app on this node. */
import { setImmediate } from 'node:timers/promises'
import { containerPids } from '../../exec/docker/resources/usage.ts'
import { abortTcpSocket, listTcpSockets, type TcpSocket } from '../../linux/tcp-sockets.ts'
import { isLasting } from '../open-table.ts'
import type { AppContainer } from './app-paths.ts'
import { acceptedFrom, directSocketsOf, withoutPeerIn } from './connections.ts'
import { endInput } from './end-input.ts'

/** The methods throw `SyscallError` if the host is short of resources. */
export class OpenConnections {
  readonly #containers: () => readonly AppContainer[]

  /** `containers` returns the containers whose networks can be entered now. */
  constructor(containers: () => readonly AppContainer[]) {
    this.#containers = containers
  }

  countAt(server: AppContainer): number {
    return this.#acceptedBy(server).length
  }

  hasAny(client: AppContainer): boolean {
    return directSocketsOf(this.#socketsOf(client), client.address, client.names.subnet).length > 0
  }

  /** Ends the input of a server that begins to stop. `pids` has a process of its container. */
  async finish(server: AppContainer, pids: readonly number[]): Promise<void> {
    const inodes = this.#acceptedBy(server).flatMap(({ inode }) => inode || [])
    if (inodes.length > 0) await endInput(pids.flatMap(containerPids), inodes)
  }

  /**
   * Aborts a client's connections. If it has gone without a FIN, the server would keep its locks.
   */
  abortFrom(address: string, server: AppContainer): void {
    this.#abort(server, acceptedFrom(this.#socketsOf(server), new Set([address])))
  }

  /**
   * Aborts the connections whose server has gone without a FIN, as it does if its address goes
   * first, or if its client has not read everything.
   */
  async abortOrphans(clients: readonly AppContainer[], servers: () => AppContainer[]) {
    for (const client of clients) {
      const direct = directSocketsOf(this.#socketsOf(client), client.address, client.names.subnet)
      const accepted = direct.length === 0 ? [] : servers().flatMap(one => this.#socketsOf(one))
      this.#abort(client, withoutPeerIn(direct, accepted))
      // Each listing searches the sockets of the whole host.
      await setImmediate()
    }
  }

  /** Leaves out the instances of the same service, which connect to each other's own addresses. */
  #acceptedBy(server: AppContainer): TcpSocket[] {
    const clients = this.#containers().filter(({ fnId }) => fnId !== server.fnId)
    if (clients.length === 0) return []
    return acceptedFrom(this.#socketsOf(server), new Set(clients.map(({ address }) => address)))
  }

  #socketsOf(container: AppContainer): TcpSocket[] {
    if (!this.#containers().includes(container)) return []
    return unlessRefused(() => container.network.enter(listTcpSockets)) ?? []
  }

  #abort({ network }: AppContainer, sockets: readonly TcpSocket[]): void {
    for (const socket of sockets) unlessRefused(() => network.enter(() => abortTcpSocket(socket)))
  }
}

/** A kernel that refuses these requests fails the trial too, and so has no direct connections. */
function unlessRefused<T>(request: () => T): T | undefined {
  try {
    return request()
  } catch (cause) {
    if (!isLasting(cause)) throw cause
    return undefined
  }
}
