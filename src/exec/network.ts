/** What the drivers need to put an instance into the network of its app. `network/` provides it. */

export interface InstanceNetwork {
  /** Whether a container must be added before it starts, which requires a holder of its network. */
  readonly needsHolder: boolean
  /** Must be called before the process runs any of the app's code. Throws a system error. */
  addProcess(uid: number, note: Note, hostName: string): NetworkedProcess | undefined
  /** Takes the container's network, or the reason why fnd cannot enter it. */
  addContainer(network: ContainerNetwork | string): Disposable | undefined
  /** Sets where the refused connections of the container are reported. */
  reportTo(note: Note): void
}

export interface NetworkedProcess extends Disposable {
  /** The file to mount at /etc/hosts, which has the process's host name; undefined for none. */
  readonly hostsFile: string | undefined
  /** Closes a port of the process on 127.0.0.1 to other apps. */
  addPort(port: number): void
  /** Opens a socket of the process to its app, and closes it to other apps and other machines. */
  addSocket(socket: BoundSocket): Disposable
  /** Reports the UDP sockets to which the kernel has given a port without a `bind`. */
  watchSenders(onSocket: OnSocket): void
}

export type OnSocket = (inode: string, socket: BoundSocket) => void

export interface BoundSocket {
  readonly protocol: 'tcp' | 'udp'
  /** The IP addresses at which it receives, where `0.0.0.0` and `::` mean all of their family. */
  readonly hosts: readonly string[]
  readonly port: number
}

/** Adds a line of fnd's own to the log of an instance. */
export type Note = (text: string) => void

export interface ContainerNetwork {
  /** The container's IPv4 address. */
  readonly address: string | undefined
  readonly hostName?: string | undefined
  /** Where fnd can write the container's /etc/hosts. */
  readonly hostsFile: string | undefined
  /** Where fnd can read the container's /etc/resolv.conf. */
  readonly resolverFile?: string | undefined
  /** The sockets that `run` creates synchronously belong to this network. */
  enter<T>(run: () => T): T
}
