/** A service with private ports as an instance. It is ready when they accept. */
import { connect } from 'node:net'
import { FndError } from '../../base/errors.ts'
import type { TcpAddress } from '../../http/client/client.ts'
import { PlainClient } from '../../http/client/plain.ts'
import type { Instance, StartSpec } from '../driver.ts'
import { readIfRunning } from '../process/sandboxed-process.ts'
import { listeningPorts } from '../process/sockets/listeners.ts'
import type { Endpoint } from './endpoint.ts'
import { findPostmasters, isPostgresReady, shutDownPostgres } from './postgres.ts'
import type { ServiceProcess } from './service-process.ts'
import { Web, type WebOptions } from './web.ts'

export interface InstanceOptions extends WebOptions {
  /** Its `$PORT`. */
  readonly port: number
}

const pollMs = 25
/** PostgreSQL logs each attempt that comes too early. */
const postgresPollMs = 200
const connectMsMax = 1000
/** How long after its private ports a service may begin to listen on `$PORT`. */
const httpWaitMs = { usual: 1000, withTrigger: 15_000 }

/** Waits until the process serves. Rejects with `FndError`; the caller must then stop it. */
export function startInstance(
  process: ServiceProcess,
  spec: StartSpec,
  options: InstanceOptions,
): Promise<Instance> {
  const ports = spec.isService ? spec.service?.tcpPorts : undefined
  if (ports === undefined) return new Web(process, options).start()
  return new TcpService(process, ports, options).start(spec)
}

class TcpService {
  readonly #process: ServiceProcess
  readonly #ports: readonly number[]
  readonly #options: InstanceOptions
  readonly #stopping = new AbortController()
  #hasPostgres = false

  constructor(process: ServiceProcess, ports: readonly number[], options: InstanceOptions) {
    this.#process = process
    this.#ports = ports
    this.#options = options
  }

  async start(spec: StartSpec): Promise<Instance> {
    const { endpoint, port: httpPort, healthPath, startTimeoutMs } = this.#options
    const deadlineMs = performance.now() + startTimeoutMs
    for (const port of this.#ports) await this.#waitForPort(port, deadlineMs)
    // Visitors must never reach a private port, even if it speaks HTTP.
    const isApp = !this.#ports.includes(httpPort) && (await this.#servesHttp(spec))
    const options = { ...this.#options, endpoint: onlyAt(endpoint, httpPort) }
    const isChecked = isApp || healthPath !== undefined
    const inner = isChecked ? await new Web(this.#process, options).start() : this.#withoutHttp()
    void inner.exited.then(() => this.#stopping.abort())
    const addressOf = (port: number) => {
      const found = this.#ports.includes(port) ? endpoint.addressOf(port) : undefined
      return found && { host: found.hostname, port: found.port }
    }
    return {
      ...inner,
      isApp,
      tcp: { addressOf, stopping: this.#stopping.signal, refusesCalls: !isApp },
      stop: graceMs => this.#stop(inner, graceMs),
    }
  }

  async #stop(inner: Instance, graceMs: number): Promise<void> {
    const { sandboxed } = this.#process
    const deadlineMs = performance.now() + graceMs
    this.#stopping.abort()
    if (this.#hasPostgres && graceMs > 0 && !sandboxed.child.hasExited) {
      await shutDownPostgres(findPostmasters(sandboxed.pids()), graceMs)
    }
    await inner.stop(Math.max(0, Math.ceil(deadlineMs - performance.now())))
  }

  async #waitForPort(port: number, deadlineMs: number): Promise<void> {
    const { endpoint, startTimeoutMs } = this.#options
    const within = `within ${startTimeoutMs / 1000} s`
    const isOpen = await this.#poll(() => accepts(endpoint.addressOf(port)), deadlineMs, pollMs)
    const address = endpoint.addressOf(port)
    if (!isOpen || address === undefined) {
      const where = this.#process.sandboxed.hostname === undefined ? '' : ' at 0.0.0.0'
      const reason = `it did not listen on its private port ${port}${where} ${within}`
      throw this.#process.error('not-listening', reason, { private_port: port })
    }
    const postmasters = findPostmasters(this.#process.sandboxed.pids())
    if (!listeningPorts(postmasters).includes(address.port)) return
    this.#hasPostgres = true
    if (await this.#poll(() => isPostgresReady(address), deadlineMs, postgresPollMs)) return
    const reason = `PostgreSQL was not ready on its private port ${port} ${within}`
    throw this.#process.error('no-response', reason, { private_port: port })
  }

  async #servesHttp({ service, hasTrigger }: StartSpec): Promise<boolean> {
    const { endpoint, port, healthPath } = this.#options
    if ((healthPath ?? service?.port) !== undefined) return true
    const usualMs = this.#hasPostgres ? 0 : httpWaitMs.usual
    const deadlineMs = performance.now() + (hasTrigger ? httpWaitMs.withTrigger : usualMs)
    const listens = await this.#poll(() => accepts(endpoint.addressOf(port)), deadlineMs, pollMs)
    if (!listens && hasTrigger) {
      this.#process.note(
        'it has a trigger, but did not listen on $PORT, so only its private ports work; ' +
          'delete the trigger, or set --health-path to wait for HTTP',
      )
    }
    return listens
  }

  /** False at the deadline. */
  async #poll(
    isMet: () => Promise<boolean>,
    deadlineMs: number,
    everyMs: number,
  ): Promise<boolean> {
    for (; !(await isMet()); await Bun.sleep(everyMs)) {
      if (this.#process.sandboxed.child.hasExited) throw await this.#process.exitError()
      if (this.#options.signal.aborted) {
        throw new FndError('init-failed', { detail: 'the start was cancelled' })
      }
      if (performance.now() >= deadlineMs) return false
    }
    return true
  }

  #withoutHttp(): Instance {
    const { sandboxed, pid, exited } = this.#process
    return {
      id: this.#options.id,
      pid,
      exited,
      // The runner refuses its calls, and so never uses the client.
      connect: limits => new PlainClient(0, limits),
      stop: graceMs => this.#process.stop(graceMs),
      memoryBytes: () => readIfRunning(sandboxed, () => sandboxed.memoryBytes()),
      cpuMs: () => readIfRunning(sandboxed, () => sandboxed.cpuMs()),
    }
  }
}

/** A database's other ports, such as that of its admin page, must not be taken for `$PORT`. */
function onlyAt(endpoint: Endpoint, port: number): Endpoint {
  return {
    find: async () =>
      (await accepts(endpoint.addressOf(port))) ? endpoint.addressOf(port) : undefined,
    addressOf: one => endpoint.addressOf(one),
    waitForChange: () => Bun.sleep(pollMs),
    isBoundOnce: () => false,
    whyAbsent: within => ({
      cause: 'not-listening',
      reason: `it did not listen on $PORT ${within}`,
    }),
  }
}

async function accepts(address: TcpAddress | undefined): Promise<boolean> {
  if (address === undefined) return false
  const { hostname: host, port } = address
  return new Promise(resolve => {
    const socket = connect({ host, port, timeout: connectMsMax }, () => {
      resolve(true)
      // Closing with an unread greeting would reset the connection, which crashes some servers.
      socket.resume().end()
    })
    for (const event of ['timeout', 'error']) socket.on(event, () => socket.destroy())
    socket.on('close', () => resolve(false))
  })
}
