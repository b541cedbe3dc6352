/** The ports of a container, which fnd reaches at the container's own address. */
import { connect } from 'node:net'
import type { TcpAddress } from '../../../http/client/client.ts'
import type { PortChoice } from '../../driver.ts'
import { listeners, listeningPorts } from '../../process/sockets/listeners.ts'
import { type Endpoint, otherPortAfterMs } from '../../service/endpoint.ts'
import { containerPids } from '../resources/usage.ts'

export interface ContainerPorts {
  /** Undefined if the container exited before fnd learnt its address. */
  readonly hostname: string | undefined
  /** 0 if fnd cannot see the container's processes. */
  readonly pid: number
  /** The value of `$PORT`. */
  readonly port: number
  /** Whether `--port` rules out all other ports. */
  readonly isPortGiven: boolean
  readonly exposed: readonly number[]
}

const pollMs = 25
const connectTimeoutMs = 1000
/** Each poll connects to every candidate port, and an image may expose a whole range. */
const otherPortsMax = 16

export class ContainerEndpoint implements Endpoint {
  readonly #ports: ContainerPorts
  #otherSinceMs: number | undefined
  #finds = 0
  #isUnreachable = false

  constructor(ports: ContainerPorts) {
    this.#ports = ports
  }

  /**
   * A repeated call means that the last port did not respond, so calls rotate through open ports.
   */
  async find(): Promise<TcpAddress | undefined> {
    const candidates = this.#candidates()
    const accepts = await Promise.all(candidates.map(port => this.#accepts(port)))
    const open = candidates.filter((_, at) => accepts[at])
    const port = open[this.#finds % open.length]
    if (port === undefined) return undefined
    if (port !== this.#ports.port) {
      this.#otherSinceMs ??= performance.now()
      if (performance.now() - this.#otherSinceMs < otherPortAfterMs) return undefined
    }
    this.#finds += 1
    return this.addressOf(port)
  }

  addressOf(port: number): TcpAddress | undefined {
    const { hostname } = this.#ports
    return hostname === undefined ? undefined : { hostname, port }
  }

  choiceOf(port: number): PortChoice | undefined {
    const { pid, isPortGiven, exposed } = this.#ports
    if (isPortGiven) return undefined
    const all =
      exposed.length > 0 ? exposed : listeners(pid).flatMap(one => (one.isLoopback ? [] : one.port))
    const distinct = [...new Set(all)].slice(0, otherPortsMax)
    return distinct.length > 1 ? { port, others: distinct.filter(one => one !== port) } : undefined
  }

  waitForChange(): Promise<void> {
    return Bun.sleep(pollMs)
  }

  /** fnd does not see a container's binds, so every start has to respond to a request. */
  isBoundOnce(): boolean {
    return false
  }

  whyAbsent(within: string): ReturnType<Endpoint['whyAbsent']> {
    const { hostname, pid, port } = this.#ports
    const candidates = this.#candidates()
    // A firewall that rejects a connection looks like a closed port.
    const isOpen = listeners(pid).some(one => !one.isLoopback && candidates.includes(one.port))
    if (this.#isUnreachable || isOpen) {
      const reason = `fnd cannot reach the container at ${hostname}; check the node's firewall`
      return { cause: 'not-listening', reason }
    }
    const own = listeningPorts(containerPids(pid))
    if (own.length === 0)
      return { cause: 'not-listening', reason: `it did not listen on port ${port} ${within}` }
    const local = candidates.find(one => own.includes(one))
    const reason =
      local === undefined
        ? `it listens on port ${own[0]} instead of ${port}`
        : `it listens on port ${local} only inside the container, instead of on 0.0.0.0`
    return { cause: 'other-port', reason }
  }

  #candidates(): number[] {
    const { pid, port, isPortGiven, exposed } = this.#ports
    if (isPortGiven) return [port]
    // If the image has an `EXPOSE`, any other port is private, such as that of a debugger.
    const others = exposed.length > 0 ? exposed : listeners(pid).map(one => one.port)
    return [...new Set([port, ...others.slice(0, otherPortsMax)])]
  }

  #accepts(port: number): Promise<boolean> {
    const { hostname: host } = this.#ports
    if (host === undefined) return Promise.resolve(false)
    return new Promise(resolve => {
      const socket = connect({ host, port })
      const finish = (code: string | undefined) => {
        clearTimeout(timer)
        socket.destroy()
        this.#isUnreachable = code !== undefined && code !== 'ECONNREFUSED'
        resolve(code === undefined)
      }
      const timer = setTimeout(finish, connectTimeoutMs, 'ETIMEDOUT')
      socket.on('connect', () => finish(undefined))
      socket.on('error', ({ code = 'error' }: NodeJS.ErrnoException) => finish(code))
    })
  }
}
