/** A service with private ports as an instance. It may serve HTTP as well. */

import { contain } from '../../base/faults.ts'
import type { TcpAddress } from '../../http/client/client.ts'
import { PlainClient } from '../../http/client/plain.ts'
import type { Instance, StartSpec, TcpPorts } from '../driver.ts'
import { readIfRunning } from '../process/sandboxed-process.ts'
import { listeningPorts } from '../process/sockets/listeners.ts'
import type { Endpoint } from '../service/endpoint.ts'
import type { ServiceProcess } from '../service/service-process.ts'
import type { Health } from './health.ts'
import { findPostmasters, isPostgresReady, shutDownPostgres } from './postgres.ts'
import { accepts, findProtocol, type Reaction } from './protocol.ts'
import { StartWait } from './start-wait.ts'
import { Web, type WebOptions } from './web.ts'

export interface InstanceOptions extends WebOptions {
  /** Its `$PORT`. */
  readonly port: number
}

/** What a container adds to the checks of a start. */
export interface StartChecks {
  readonly wait: StartWait
  readonly health?: Health | undefined
  /** Whether the instance before it served visitors; undefined if that is unknown. */
  readonly hasSpokenHttp?: boolean | undefined
  /** Waits for a service that declares no port, and returns those on which it listens. */
  readonly settle?: () => Promise<readonly number[]>
}

const pollMs = 25
/** PostgreSQL logs each attempt that comes too early. */
const postgresPollMs = 200
const postgresPort = 5432
/** How long after its private ports a service may begin to listen on `$PORT`. */
const httpWaitMs = { usual: 1000, withTrigger: 15_000 }
const protocolPollMs = 500
const protocolWaitMsMin = 3000
/** A start waits this long for a silent port, unless the instance before it spoke HTTP. */
const silenceMsMax = 60_000
const probePauseMsMax = 300_000
/** A port that closes so many connections in a row without a response does not speak HTTP. */
const closesMax = 6
/** The page of a proxy may need a sibling that starts only after the proxy. */
const firstPageMsMax = 10_000

/** Waits until the process serves. Rejects with `FndError`; the caller must then stop it. */
export async function startInstance(
  process: ServiceProcess,
  spec: StartSpec,
  options: InstanceOptions,
  checks: StartChecks = { wait: new StartWait(process, options.startTimeoutMs, options.signal) },
): Promise<Instance> {
  const { tcpPorts, opensAnyPort } = spec.service ?? {}
  if (spec.isService && (tcpPorts || opensAnyPort))
    return new TcpService(process, spec, options, checks).start()
  await checks.health?.waitUntilPassed()
  return new Web(process, options).start()
}

class TcpService {
  readonly #process: ServiceProcess
  readonly #spec: StartSpec
  readonly #options: InstanceOptions
  readonly #checks: StartChecks
  readonly #stopping = new AbortController()
  readonly #postgresPorts = new Set<number>()
  #hasPostgres = false
  #hasResponded = false
  /** Its `port` has responded neither in HTTP nor in another protocol. */
  #isUndecided = false

  constructor(
    process: ServiceProcess,
    spec: StartSpec,
    options: InstanceOptions,
    checks: StartChecks,
  ) {
    this.#process = process
    this.#spec = spec
    this.#options = options
    this.#checks = checks
  }

  async start(): Promise<Instance> {
    const { endpoint, healthPath } = this.#options
    const { service: { tcpPorts = [], opensAnyPort } = {}, sharesPort } = this.#spec
    await this.#waitUntilReady()
    // A trigger that is added later opens the port without a restart.
    const opensLater = !opensAnyPort && sharesPort?.() === false && (await this.#maySpeakHttp())
    const isApp = await this.#servesHttp()
    const inner =
      isApp || healthPath !== undefined ? await this.#startWeb(isApp) : this.#withoutHttp()
    void inner.exited.then(() => this.#stopping.abort())
    this.#probeAfter(protocolWaitMsMin)
    const speaksHttp = (): boolean => isApp || this.#hasResponded
    const tcp: TcpPorts = {
      addressOf(port) {
        const found = opensAnyPort || tcpPorts.includes(port) ? endpoint.addressOf(port) : undefined
        return found && { host: found.hostname, port: found.port }
      },
      stopping: this.#stopping.signal,
      get refusesCalls() {
        return !(speaksHttp() || opensLater) || sharesPort?.() === false
      },
      get speaksHttp() {
        return opensAnyPort || sharesPort?.() ? speaksHttp() : undefined
      },
      probeSilentPort: () => this.#probe(protocolWaitMsMin),
    }
    return { ...inner, isApp, tcp, stop: graceMs => this.#stop(inner, graceMs) }
  }

  async #waitUntilReady(): Promise<void> {
    const { tcpPorts = [], opensAnyPort, port: httpPort } = this.#spec.service ?? {}
    const { health, settle } = this.#checks
    for (const port of tcpPorts) await this.#waitForPrivatePort(port)
    if (opensAnyPort && httpPort !== undefined) await this.#waitForHttpPort(httpPort)
    else if (tcpPorts.length === 0) {
      // It runs again below, because an entry point may since have replaced a temporary server.
      await health?.waitUntilPassed()
      for (const port of (await settle?.()) ?? []) await this.#waitForPostgres(port)
    }
    await health?.waitUntilPassed()
  }

  #startWeb(isApp: boolean): Promise<Instance> {
    const { endpoint, port, healthPath, isChecked, onUnanswered } = this.#options
    const needsPage = !this.#hasResponded || isChecked || healthPath !== undefined
    return new Web(this.#process, {
      ...this.#options,
      endpoint: onlyAt(endpoint, port),
      // It would admit calls during the start.
      onUnanswered: isApp && this.#spec.sharesPort?.() !== false ? onUnanswered : undefined,
      pageMsMax: needsPage ? undefined : firstPageMsMax,
    }).start()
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

  #listensOn(port: number, limitMs?: number): Promise<boolean> {
    const isOpen = (): Promise<boolean> => accepts(this.#options.endpoint.addressOf(port))
    return this.#checks.wait.poll(isOpen, pollMs, limitMs)
  }

  async #waitForPrivatePort(port: number): Promise<void> {
    if (await this.#listensOn(port)) return this.#waitForPostgres(port)
    const where = this.#process.sandboxed.hostname === undefined ? '' : ' at 0.0.0.0'
    const reason = `it did not listen on its private port ${port}${where} ${this.#checks.wait.within}`
    throw this.#process.error('not-listening', reason, { private_port: port })
  }

  async #waitForHttpPort(port: number): Promise<void> {
    if (await this.#listensOn(port)) return this.#waitForPostgres(port)
    const { cause, reason } = this.#options.endpoint.whyAbsent(this.#checks.wait.within)
    throw this.#process.error(cause, reason)
  }

  async #waitForPostgres(port: number): Promise<void> {
    const { wait } = this.#checks
    const address = this.#options.endpoint.addressOf(port)
    const postmasters = findPostmasters(this.#process.sandboxed.pids())
    if (address === undefined || postmasters.length === 0) return
    // Without root, fnd can neither see the sockets of a container's processes nor signal them.
    const isVisible = listeningPorts(postmasters).includes(address.port)
    if (!isVisible && port !== postgresPort) return
    this.#hasPostgres ||= isVisible
    this.#postgresPorts.add(port)
    if (await wait.poll(() => isPostgresReady(address), postgresPollMs)) return
    const reason = `PostgreSQL was not ready on its private port ${port} ${wait.within}`
    throw this.#process.error('no-response', reason, { private_port: port })
  }

  async #servesHttp(): Promise<boolean> {
    const { port, healthPath } = this.#options
    const { service = {}, hasTrigger, sharesPort } = this.#spec
    if (service.opensAnyPort) return service.port !== undefined && this.#speaksHttp()
    // Visitors must not reach a private port only because it speaks HTTP.
    if (service.tcpPorts?.includes(port))
      return service.port === port && sharesPort?.() === true && this.#speaksHttp()
    if ((healthPath ?? service.port) !== undefined) return true
    const usualMs = this.#hasPostgres ? 0 : httpWaitMs.usual
    const listens = await this.#listensOn(port, hasTrigger ? httpWaitMs.withTrigger : usualMs)
    if (!listens && hasTrigger) {
      this.#process.note(
        'it has a trigger, but did not listen on $PORT, so only its private ports work; ' +
          'delete the trigger, or set --health-path to wait for HTTP',
      )
    }
    return listens
  }

  /** Undefined if PostgreSQL listens there. */
  #httpAddress(): TcpAddress | undefined {
    const { endpoint, port } = this.#options
    return this.#postgresPorts.has(port) ? undefined : endpoint.addressOf(port)
  }

  async #maySpeakHttp(): Promise<boolean> {
    const address = this.#httpAddress()
    const signal = AbortSignal.timeout(protocolWaitMsMin)
    const reaction = address ? await findProtocol(address, 'localhost', signal) : 'other'
    this.#record(reaction)
    return reaction !== 'other'
  }

  async #speaksHttp(): Promise<boolean> {
    const { port, healthPath } = this.#options
    const { hasTrigger, isStandby } = this.#spec
    const { hasSpokenHttp, wait } = this.#checks
    // A new version that does not respond must fail, instead of taking the site down.
    if (healthPath !== undefined || (isStandby && (hasSpokenHttp ?? hasTrigger))) return true
    const address = this.#httpAddress()
    const reaction = address ? await this.#reactionOf(address) : 'other'
    this.#record(reaction)
    if (this.#hasResponded) return true
    if (hasSpokenHttp || reaction === 'refused')
      throw this.#process.error('no-response', `no HTTP response on port ${port} ${wait.within}`)
    this.#process.note(`port ${port} does not speak HTTP, so the service stays private`)
    return false
  }

  /** A site that was only slow, as after a reboot, must not stay private until its next start. */
  #probeAfter(pauseMs: number): void {
    if (!this.#isUndecided || this.#stopping.signal.aborted) return
    const probe = async (): Promise<void> => {
      await this.#probe(silenceMsMax)
      this.#probeAfter(Math.min(2 * pauseMs, probePauseMsMax))
    }
    setTimeout(() => contain({ operation: 'probing a silent port' }, probe), pauseMs).unref()
  }

  async #probe(waitMs: number): Promise<void> {
    const stopping = this.#stopping.signal
    if (!this.#isUndecided || stopping.aborted) return
    const address = this.#httpAddress()
    const signal = AbortSignal.any([stopping, AbortSignal.timeout(waitMs)])
    const reaction = address ? await findProtocol(address, this.#host(), signal) : 'other'
    // Another probe may have got a response meanwhile.
    if (!this.#isUndecided) return
    this.#record(reaction)
    if (this.#hasResponded) this.#process.note(`port ${this.#options.port} now speaks HTTP`)
  }

  #record(reaction: Reaction): void {
    this.#hasResponded = reaction === 'http'
    this.#isUndecided = reaction !== 'http' && reaction !== 'other'
  }

  #host(): string {
    return this.#options.site?.().hosts[0] ?? 'localhost'
  }

  async #reactionOf(address: TcpAddress): Promise<Reaction> {
    const { wait, hasSpokenHttp } = this.#checks
    // A site must not turn private because its proxy is still waiting for the app behind it.
    const limit = this.#spec.hasTrigger ? Infinity : closesMax
    const waitMs = Math.min(wait.leftMs, hasSpokenHttp ? Infinity : silenceMsMax)
    const timeout = AbortSignal.timeout(Math.max(protocolWaitMsMin, Math.ceil(waitMs)))
    const signal = AbortSignal.any([wait.signal, timeout])
    for (let closes = 0; ; ) {
      const reaction = await findProtocol(address, this.#host(), signal)
      if (reaction === 'http' || reaction === 'other') return reaction
      closes = reaction === 'closed' ? closes + 1 : 0
      await Bun.sleep(protocolPollMs)
      await wait.checkAlive()
      if (closes === limit || timeout.aborted) return reaction
    }
  }

  #withoutHttp(): Instance {
    const { sandboxed, pid, exited } = this.#process
    const { id, endpoint, port, fndUrl } = this.#options
    return {
      id,
      pid,
      exited,
      // The runner refuses its calls, unless a later trigger opens a shared port.
      connect: limits => new PlainClient(endpoint.addressOf(port) ?? 0, limits, fndUrl),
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
