/** The ports of a process, which fnd moves when they are bound. */
import type { TcpAddress } from '../../http/client/client.ts'
import { sessionPids } from '../process/proc.ts'
import type { SandboxedProcess } from '../process/sandboxed-process.ts'
import { isListening, listeningPorts } from '../process/sockets/listeners.ts'
import { type Endpoint, otherPortAfterMs, type StartHistory } from './endpoint.ts'

export class BoundEndpoint implements Endpoint {
  readonly #sandboxed: SandboxedProcess
  /** The value of `$PORT`. */
  readonly #port: number
  readonly #history: StartHistory
  #unmoved: ReadonlySet<number> = new Set()
  #otherSinceMs: number | undefined

  constructor(sandboxed: SandboxedProcess, port: number, history: StartHistory) {
    this.#sandboxed = sandboxed
    this.#port = port
    this.#history = history
  }

  find(): TcpAddress | undefined {
    return onLoopback(this.#findPort())
  }

  addressOf(port: number): TcpAddress | undefined {
    const { binds, child } = this.#sandboxed
    const moved = binds?.actualPortOf(port)
    if (moved !== undefined || binds?.hasMissed === false) return onLoopback(moved)
    // The host keeps fnd from moving ports, so another process may be the one that listens.
    if (!this.#unmoved.has(port) && isListening(child.pid, port))
      this.#unmoved = new Set(listeningPorts(sessionPids(child.pid)))
    return this.#unmoved.has(port) ? onLoopback(port) : undefined
  }

  isBoundOnce(port: number): boolean {
    return this.#sandboxed.binds?.countOf(port) === 1
  }

  onMove(listener: (port: number) => void): void {
    this.#sandboxed.binds?.onBind((requested, actual) => {
      if (requested !== this.#port) return
      this.#history.port = 'PORT'
      listener(actual)
    })
  }

  whyAbsent(within: string): ReturnType<Endpoint['whyAbsent']> {
    const [other] = listeningPorts(sessionPids(this.#sandboxed.child.pid))
    return other === undefined
      ? { cause: 'not-listening', reason: `it did not listen on $PORT ${within}` }
      : { cause: 'other-port', reason: `it listens on port ${other} instead of $PORT` }
  }

  /** fnd is notified of a `bind`, but has to poll for the `listen` that follows it. */
  waitForChange(): Promise<void> {
    const { binds } = this.#sandboxed
    if (binds?.hasMissed !== false) return Bun.sleep(20)
    return binds.nextBind(binds.bound().size === 0 ? 20 : 2)
  }

  #findPort(): number | undefined {
    const [sandboxed, port, history] = [this.#sandboxed, this.#port, this.#history]
    const { pid } = sandboxed.child
    const bound = sandboxed.binds?.bound() ?? new Map<number, number>()
    if (sandboxed.binds?.hasMissed !== false && !bound.has(port)) {
      // The port was not remapped, so another process may be the one that listens on it.
      const isOwn = isListening(pid, port) && listeningPorts(sessionPids(pid)).includes(port)
      if (isOwn) return port
    }
    const requested = history.port === 'PORT' ? [port] : [port, history.port ?? 0, ...bound.keys()]
    const found = requested.find(
      one => bound.has(one) && sandboxed.binds?.isListening(pid, bound.get(one) ?? 0),
    )
    if (found === undefined) return undefined
    if (found !== port && found !== history.port) {
      this.#otherSinceMs ??= performance.now()
      if (performance.now() - this.#otherSinceMs < otherPortAfterMs) return undefined
    }
    history.port = found === port ? 'PORT' : found
    return bound.get(found)
  }
}

function onLoopback(port: number | undefined): TcpAddress | undefined {
  return port === undefined ? undefined : { hostname: '127.0.0.1', port }
}
