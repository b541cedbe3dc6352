/** Turns a running service into an instance, by carrying out the steps of `decide.ts`. */

import { assert } from '../../base/errors.ts'
import { contain } from '../../base/faults.ts'
import type { Address } from '../../base/parse/address.ts'
import type { TcpAddress } from '../../http/client/client.ts'
import { PlainClient } from '../../http/client/plain.ts'
import type { Instance, StartSpec, TcpPorts } from '../driver.ts'
import { readIfRunning } from '../process/sandboxed-process.ts'
import { listeningPorts } from '../process/sockets/listeners.ts'
import type { Endpoint } from '../service/endpoint.ts'
import type { ServiceProcess } from '../service/service-process.ts'
import {
  type Admission,
  decideReadiness,
  expectsOtherProtocol,
  type Findings,
  hasPrivatePorts,
  type ReadinessFacts,
  type Step,
} from './decide.ts'
import type { Health } from './health.ts'
import { findPostmasters, isPostgresReady, shutDownPostgres } from './postgres.ts'
import { accepts, findProtocol, type Reaction } from './protocol.ts'
import { busyMsMax, busyShare, stayUpMs } from './settled.ts'
import { StartWait } from './start-wait.ts'
import { Web, type WebOptions } from './web.ts'

/** What a container adds to the checks of a start. */
export interface StartChecks {
  readonly wait: StartWait
  readonly health?: Health | undefined
  /** Whether the previous instance served visitors; undefined if that is unknown. */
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
/** Leaves a web server time to respond to the second request of `findProtocol`. */
const shortProbeMs = 1250
/** A start waits this long for a silent port, unless the previous instance spoke HTTP. */
const silenceMsMax = 60_000
const probePauseMsMax = 300_000
/** A port that closes so many connections in a row without a response does not speak HTTP. */
const closesMax = 6
/** How long a start waits for a page that is optional. */
const firstPageMsMax = 10_000

/** Waits until the process serves. Rejects with `FndError`; the caller must then stop it. */
export async function startInstance(
  process: ServiceProcess,
  spec: StartSpec,
  options: WebOptions,
  checks: StartChecks = { wait: new StartWait(process, options.startTimeoutMs, options.signal) },
): Promise<Instance> {
  using _ = spec.progress?.logWhileWaiting(text => process.log(text))
  if (spec.progress) spec.progress.addressOf = port => boundAddressOf(options.endpoint, port)
  return await new ServiceStart(process, spec, options, checks).start()
}

function boundAddressOf(endpoint: Endpoint, port: number): Address | undefined {
  const found = endpoint.addressOf(port)
  return found && { host: found.hostname, port: found.port }
}

class ServiceStart {
  readonly #process: ServiceProcess
  readonly #spec: StartSpec
  readonly #options: WebOptions
  readonly #checks: StartChecks
  readonly #stopping = new AbortController()
  readonly #postgresPorts = new Set<number>()
  #hasPostgres = false
  #found: Findings = { passedWaits: 0 }
  /** Undefined until the steps of the start have ended. */
  #wasSharedAtStart: boolean | undefined
  /** Cached by the result of `sharesPort`, because every call asks for the admission. */
  readonly #admissions = new Map<boolean | undefined, Admission>()

  constructor(process: ServiceProcess, spec: StartSpec, options: WebOptions, checks: StartChecks) {
    this.#process = process
    this.#spec = spec
    this.#options = options
    this.#checks = checks
  }

  async start(): Promise<Instance> {
    for (;;) {
      const facts = this.#facts()
      const next = decideReadiness(facts)
      if (next.do === 'serve') return this.#serve(facts, next)
      this.#record(await this.#carryOut(next))
    }
  }

  #facts(): ReadinessFacts {
    const { isService, service = {}, hasTrigger, isStandby, sharesPort } = this.#spec
    const { tcpPorts = [], opensAnyPort = false } = isService ? service : {}
    const now = sharesPort?.()
    return {
      tcpPorts,
      opensAnyPort,
      hasOnlyUdp: isService === true && service.tcpPorts?.length === 0,
      namedPort: service.port,
      port: this.#options.port,
      isPortPublished: this.#spec.isPortPublished === true,
      hasHealthPath: this.#options.healthPath !== undefined,
      hadTrigger: hasTrigger === true,
      sharing: now === undefined ? undefined : { atStart: this.#wasSharedAtStart ?? now, now },
      isStandby: isStandby === true,
      predecessorSpokeHttp: this.#checks.hasSpokenHttp,
      found: this.#found,
    }
  }

  #record(found: Partial<Findings>): void {
    this.#found = { ...this.#found, ...found }
    this.#admissions.clear()
  }

  async #carryOut(step: Step): Promise<Partial<Findings>> {
    const { health, settle, wait } = this.#checks
    switch (step.do) {
      case 'probe-briefly':
        return { briefProbe: await this.#probeOnce('localhost', protocolWaitMsMin) }
      case 'probe-while-busy':
        return { probe: await this.#probeWhileBusy() }
      case 'probe':
        return { probe: await this.#waitForReaction() }
      case 'look-for-http-port':
        return { listensOnPort: await this.#lookForHttpPort() }
      case 'fail-without-http': {
        const reason = `no HTTP response on port ${this.#options.port} ${wait.within}`
        throw this.#process.error('no-response', reason)
      }
      case 'wait-for-private-port':
        await this.#waitForPrivatePort(step.port)
        break
      case 'wait-for-http-port':
        await this.#waitForHttpPort(step.port)
        break
      case 'wait-for-health':
        await health?.waitUntilPassed()
        break
      case 'wait-until-settled':
        for (const port of (await settle?.()) ?? []) await this.#waitForPostgres(port)
    }
    return { passedWaits: this.#found.passedWaits + 1 }
  }

  async #serve(facts: ReadinessFacts, first: Admission): Promise<Instance> {
    if (!hasPrivatePorts(facts)) return new Web(this.#process, this.#options).start()
    const { tcpPorts, opensAnyPort, sharing } = facts
    const { endpoint } = this.#options
    this.#wasSharedAtStart = sharing?.atStart
    if (!first.servesHttp && facts.found.probe !== undefined)
      this.#process.note(`port ${facts.port} does not speak HTTP, so it gets no HTTP requests`)
    const inner = first.page === 'none' ? this.#withoutHttp() : await this.#startWeb(first)
    void inner.exited.then(() => this.#stopping.abort())
    this.#probeAfter(protocolWaitMsMin)
    const admission = (): Admission => this.#admission()
    const tcp: TcpPorts = {
      addressOf: port =>
        opensAnyPort || tcpPorts.includes(port) ? tcp.boundAddressOf(port) : undefined,
      boundAddressOf: port => boundAddressOf(endpoint, port),
      stopping: this.#stopping.signal,
      get refusesCalls() {
        return !admission().admitsVisitors
      },
      get speaksHttp() {
        return admission().speaksHttp
      },
      probeSilentPort: async () => {
        if (!expectsOtherProtocol(facts)) await this.#probeAgain(protocolWaitMsMin)
      },
    }
    return {
      ...inner,
      servesHttp: first.servesHttp,
      tcp,
      stop: graceMs => this.#stop(inner, graceMs),
    }
  }

  #admission(): Admission {
    const isShared = this.#spec.sharesPort?.()
    const admission = this.#admissions.get(isShared) ?? decideReadiness(this.#facts())
    assert(admission.do === 'serve', 'an instance that was ready stays ready')
    this.#admissions.set(isShared, admission)
    return admission
  }

  #startWeb({ servesHttp, admitsVisitors, page }: Admission): Promise<Instance> {
    const { endpoint, port, onUnanswered } = this.#options
    return new Web(this.#process, {
      ...this.#options,
      endpoint: onlyAt(endpoint, port),
      // An unanswered check lets calls in during the start, which a private service must not get.
      onUnanswered: servesHttp && admitsVisitors ? onUnanswered : undefined,
      pageMsMax: page === 'optional' ? firstPageMsMax : undefined,
    }).start()
  }

  async #stop(inner: Instance, graceMs: number): Promise<void> {
    const { sandboxed } = this.#process
    const deadlineMs = performance.now() + graceMs
    this.#stopping.abort()
    if (this.#hasPostgres && graceMs > 0 && !sandboxed.child.hasExited) {
      await shutDownPostgres(sandboxed.pids(), graceMs)
    }
    await inner.stop(Math.max(0, Math.ceil(deadlineMs - performance.now())))
  }

  #listensOn(port: number, limitMs?: number): Promise<boolean> {
    this.#spec.progress?.waitFor({ what: `port ${port} to open`, port })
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
    this.#spec.progress?.waitFor({ what: `PostgreSQL to accept clients on port ${port}`, port })
    if (await wait.poll(() => isPostgresReady(address), postgresPollMs)) return
    const reason = `PostgreSQL was not ready on its private port ${port} ${wait.within}`
    throw this.#process.error('no-response', reason, { private_port: port })
  }

  async #lookForHttpPort(): Promise<boolean> {
    const { port } = this.#options
    const { hasTrigger } = this.#spec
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

  /** Undefined if PostgreSQL listens on `$PORT`. */
  #httpAddress(): TcpAddress | undefined {
    const { endpoint, port } = this.#options
    return this.#postgresPorts.has(port) ? undefined : endpoint.addressOf(port)
  }

  async #probeOnce(host: string, waitMs: number): Promise<Reaction> {
    const address = this.#httpAddress()
    const signal = AbortSignal.any([this.#stopping.signal, AbortSignal.timeout(waitMs)])
    return address ? findProtocol(address, host, signal) : 'other'
  }

  /** A site that was only slow, as after a reboot, must not stay private until its next start. */
  #probeAfter(pauseMs: number): void {
    if (!this.#admission().needsProbe || this.#stopping.signal.aborted) return
    const probe = async (): Promise<void> => {
      await this.#probeAgain(silenceMsMax)
      this.#probeAfter(Math.min(2 * pauseMs, probePauseMsMax))
    }
    setTimeout(() => contain({ operation: 'probing a silent port' }, probe), pauseMs).unref()
  }

  async #probeAgain(waitMs: number): Promise<void> {
    if (!this.#admission().needsProbe || this.#stopping.signal.aborted) return
    const laterProbe = await this.#probeOnce(this.#host(), waitMs)
    // Another probe may have got a response meanwhile.
    if (!this.#admission().needsProbe) return
    this.#record({ laterProbe })
    if (laterProbe === 'http') this.#process.note(`port ${this.#options.port} now speaks HTTP`)
  }

  #host(): string {
    return this.#options.site?.().hosts[0] ?? 'localhost'
  }

  /**
   * Takes about as long as the service would take to settle without a `port`. A site that listens
   * before it has loaded its code is busy meanwhile, and so is still found.
   */
  async #probeWhileBusy(): Promise<Reaction> {
    const { wait, hasSpokenHttp } = this.#checks
    const { sandboxed } = this.#process
    const cpuMs = (): number => readIfRunning(sandboxed, () => sandboxed.cpuMs()) ?? 0
    const limitMs = Math.min(wait.leftMs, hasSpokenHttp === undefined ? busyMsMax : stayUpMs)
    this.#spec.progress?.waitFor({ what: `an HTTP response on port ${this.#options.port}` })
    for (let spentMs = shortProbeMs; ; spentMs += shortProbeMs) {
      const [cpuMsBefore, pause] = [cpuMs(), Bun.sleep(shortProbeMs)]
      const reaction = await this.#probeOnce(this.#host(), shortProbeMs)
      if (reaction === 'http' || reaction === 'other') return reaction
      if (reaction === 'refused') return this.#waitForReaction()
      await pause
      await wait.checkAlive()
      if (spentMs >= limitMs || cpuMs() - cpuMsBefore <= shortProbeMs * busyShare) return reaction
    }
  }

  async #waitForReaction(): Promise<Reaction> {
    const address = this.#httpAddress()
    if (address === undefined) return 'other'
    this.#spec.progress?.waitFor({ what: `an HTTP response on port ${this.#options.port}` })
    const { wait, hasSpokenHttp } = this.#checks
    // A site must not become private because its proxy is still waiting for the app behind it.
    const limit = this.#spec.hasTrigger ? Infinity : closesMax
    const waitMs = Math.min(wait.leftMs, hasSpokenHttp ? Infinity : silenceMsMax)
    const timeout = AbortSignal.timeout(Math.max(protocolWaitMsMin, Math.ceil(waitMs)))
    const signal = AbortSignal.any([wait.signal, timeout])
    for (let closes = 0; ;) {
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
