/**
 * The connection to a Docker daemon. Every request goes through `request`, which applies a timeout
 * and classifies errors. An unreachable or unresponsive daemon gives `docker-unavailable`, and
 * counts as down until it responds again. An error response from the daemon is a `DockerError`.
 *
 * While the daemon is down, `request` fails at once, so that calls do not each wait for a timeout;
 * a ping every second detects when it is back.
 */
import { existsSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import type Docker from 'dockerode'
import { AssertionError, FndError } from '../../../base/errors.ts'
import type { DockerConfig, DockerHost } from '../../../config/docker.ts'
import { architectureOf, noDaemon } from '../../../model/images/stored-image.ts'
import { negotiate } from './api-version.ts'

/** An error response from the daemon, with its HTTP status. */
export class DockerError extends Error {
  override readonly name = 'DockerError'
  readonly statusCode: number

  constructor(statusCode: number, message: string) {
    super(message)
    this.statusCode = statusCode
  }
}

export type EngineState =
  /** There is no daemon on this host, and none is configured. */
  | { readonly kind: 'absent' }
  | { readonly kind: 'unknown' }
  | { readonly kind: 'up' }
  | { readonly kind: 'down'; readonly reason: string }

export interface EngineFacts {
  readonly version: string
  /** Rootless, or with `userns-remap`: uids of containers are not those of the host. */
  readonly areUidsMapped: boolean
  readonly isRootless: boolean
  /** What `userns-remap` adds to the ids of a container's users and groups. */
  readonly idOffsets: { readonly uid: number; readonly gid: number }
  readonly hasSelinux: boolean
  readonly isPodman: boolean
  readonly hasCpuWeights: boolean
  readonly hasCgroupV2: boolean
  /** A daemon that lacks one of these three features still starts containers, but without it. */
  readonly hasMemoryLimits: boolean
  readonly hasPidsLimits: boolean
  readonly hasSeccomp: boolean
  /** The daemon's `data-root`, as a path on the daemon's host. */
  readonly rootDir: string
  readonly hasContainerdStore: boolean
  /** The path of containerd's socket, which Docker reports since version 27. */
  readonly containerdSocket: string | undefined
  /** The subnets in the daemon's `default-address-pools`, if it has that setting. */
  readonly addressPools?: readonly string[] | undefined
}

export interface EngineOptions {
  readonly config: DockerConfig
  /** Called when the daemon goes down or comes up; on `up` the driver removes stray containers. */
  readonly onState: (state: EngineState) => void
  /** See `Engine.isAwaited`. Absent: false. */
  readonly isAwaited?: (() => boolean) | undefined
}

/** Long enough for a daemon on a busy host, short enough for a caller. See `deadlineMsOf`. */
const requestTimeoutMs = 30_000
/** A daemon that does not respond to a ping in this time counts as down. */
const pingTimeoutMs = 3000
const probeDownMs = 1000
const probeUpMs = 5000

export function noResponseText(deadlineMs: number): string {
  return `no response in ${deadlineMs / 1000} s (on a slow server, raise FND_DOCKER_TIMEOUT)`
}

export class Engine {
  /** Undefined until `facts` has succeeded once. */
  lastFacts: EngineFacts | undefined
  readonly #options: EngineOptions
  readonly #host: DockerHost | undefined
  #state: EngineState = { kind: 'unknown' }
  #client: Promise<Docker> | undefined
  #facts: Promise<EngineFacts> | undefined
  #timer: ReturnType<typeof setTimeout> | undefined
  #dueMs = 0
  #isProbing = false
  #isClosed = false
  /** Negotiated again by every ping: the daemon may have been upgraded. */
  #api: { readonly version: string | undefined } | undefined
  /** Running requests that are aborted when the daemon is found to be down; excludes pulls. */
  readonly #pending = new Set<(reason: string) => void>()

  constructor(options: EngineOptions) {
    this.#options = options
    this.#host = options.config.host
    if (this.#isAbsent()) this.#state = { kind: 'absent' }
    this.#probeIn(0)
  }

  get state(): EngineState {
    return this.#state
  }

  /**
   * Whether the graceful stop of a container may wait for the daemon without a time limit. False
   * once the node is stopping.
   */
  get isAwaited(): boolean {
    return !this.#isClosed && this.#options.isAwaited?.() === true
  }

  /** The architecture of the images that this node can run now, or `noDaemon`. */
  get architecture(): string {
    const { kind } = this.#state
    return kind === 'absent' || kind === 'down' ? noDaemon : architectureOf(process.arch)
  }

  /** The operator configured a daemon, so its absence is an error even while nothing needs it. */
  get isConfigured(): boolean {
    return this.#options.config.isHostGiven
  }

  /** Where the daemon is, for messages. */
  get address(): string {
    if (this.#host === undefined) return 'none'
    if (this.#host.kind === 'unix') return `unix://${this.#host.path}`
    return `tcp://${this.#host.host}:${this.#host.port}`
  }

  /**
   * Stretches a deadline for the daemon by as much as FND_DOCKER_TIMEOUT exceeds its default.
   * Deadlines above that default, such as that of a pull, only become at least the setting.
   */
  deadlineMsOf(usualMs: number): number {
    const settingMs = this.#options.config.requestTimeoutMs
    if (usualMs > requestTimeoutMs) return Math.max(usualMs, settingMs)
    return Math.round((usualMs * settingMs) / requestTimeoutMs)
  }

  /**
   * Sends one request. Rejects with `FndError` `docker-unavailable`, or with `DockerError`.
   * `timeoutMs` bounds the time until the promise of `act` settles, not streams that it opens.
   */
  async request<T>(
    act: (docker: Docker, signal: AbortSignal) => Promise<T>,
    timeoutMs = requestTimeoutMs,
  ): Promise<T> {
    if (this.#state.kind === 'down') throw this.#unavailable(this.#state.reason)
    if (this.#isAbsent()) throw new FndError('docker-unavailable', { detail: this.#absence })
    return this.#request(async (docker, signal) => {
      if (this.#api === undefined) await this.#negotiate(docker, signal)
      return act(withSignal(docker, signal, this.#api?.version), signal)
    }, timeoutMs)
  }

  async #negotiate(docker: Docker, signal: AbortSignal): Promise<void> {
    const version = await negotiate(at => withSignal(docker, signal, at)).catch(cause => {
      // A proxy in front of the daemon may forbid these requests and allow others.
      if (cause.statusCode >= 400) return this.#api?.version
      throw cause
    })
    this.#api = { version }
  }

  async #request<T>(
    act: (docker: Docker, signal: AbortSignal) => Promise<T>,
    timeoutMs: number,
  ): Promise<T> {
    const deadline = new AbortController()
    const expired = Promise.withResolvers<never>()
    // The timeout may fire while nothing awaits it; an unhandled rejection would crash the process.
    expired.promise.catch(() => undefined)
    const abort = (reason: string): void => {
      expired.reject(this.#unavailable(reason))
      deadline.abort()
    }
    const deadlineMs = this.deadlineMsOf(timeoutMs)
    const isOrdinary = timeoutMs <= requestTimeoutMs
    const timer = setTimeout(() => {
      abort(isOrdinary ? noResponseText(deadlineMs) : `no response in ${deadlineMs / 1000} s`)
      this.#probeIn(0)
    }, deadlineMs)
    if (isOrdinary) this.#pending.add(abort)
    try {
      const docker = await this.#docker()
      const result = await Promise.race([act(docker, deadline.signal), expired.promise])
      this.#setState({ kind: 'up' })
      return result
    } catch (cause) {
      throw this.#classify(cause)
    } finally {
      clearTimeout(timer)
      this.#pending.delete(abort)
    }
  }

  /** The daemon's version and features, cached while it is up. */
  facts(): Promise<EngineFacts> {
    this.#facts ??= this.#fetchFacts()
    return this.#facts
  }

  /** Like `facts`, without trusting an earlier response. */
  rereadFacts(): Promise<EngineFacts> {
    this.#facts = undefined
    return this.facts()
  }

  async #fetchFacts(): Promise<EngineFacts> {
    try {
      this.lastFacts = await this.request(docker => fetchFacts(docker))
      return this.lastFacts
    } catch (cause) {
      this.#facts = undefined
      throw cause
    }
  }

  close(): void {
    this.#isClosed = true
    clearTimeout(this.#timer)
  }

  get #absence(): string {
    return this.#host === undefined ? 'DOCKER_HOST is none' : `no daemon at ${this.address}`
  }

  #isAbsent(): boolean {
    if (this.#host === undefined) return true
    const { isHostGiven } = this.#options.config
    return !isHostGiven && this.#host.kind === 'unix' && !existsSync(this.#host.path)
  }

  /**
   * Loads dockerode on first use, because that takes time and memory, and many nodes never need it.
   */
  #docker(): Promise<Docker> {
    this.#client ??= connect(this.#host)
      .then(withoutRedirects)
      .catch(cause => {
        // The TLS certificates could not be read; the next request tries again.
        this.#client = undefined
        throw cause
      })
    return this.#client
  }

  #classify(cause: unknown): unknown {
    if (cause instanceof FndError) return cause
    const { statusCode, code, message } = cause as {
      statusCode?: number
      code?: string
      message?: string
    }
    // Any other status, such as a redirect, comes from a server that is not a daemon.
    if (typeof statusCode === 'number' && statusCode >= 400) {
      this.#setState({ kind: 'up' })
      return new DockerError(statusCode, dockerText(cause))
    }
    if (isBug(cause)) return cause
    // The daemon is unreachable, untrusted, or not a daemon. One failed request proves nothing, so
    // a ping decides.
    this.#probeIn(0)
    return this.#unavailable(`${code ?? 'error'}: ${message ?? ''}`)
  }

  #unavailable(reason: string): FndError {
    return new FndError('docker-unavailable', { detail: `${this.address}: ${reason}` })
  }

  #probeIn(delayMs: number): void {
    if (this.#isClosed || this.#host === undefined || this.#isProbing) return
    const dueMs = performance.now() + delayMs
    if (this.#timer !== undefined && this.#dueMs <= dueMs) return
    clearTimeout(this.#timer)
    this.#dueMs = dueMs
    this.#timer = setTimeout(() => void this.#probe(), delayMs)
    this.#timer.unref()
  }

  async #probe(): Promise<void> {
    this.#timer = undefined
    this.#isProbing = true
    await this.#ping()
    this.#isProbing = false
    this.#probeIn(this.#state.kind === 'down' ? probeDownMs : probeUpMs)
  }

  async #ping(): Promise<void> {
    if (this.#isAbsent()) {
      this.#setState({ kind: 'absent' })
      return
    }
    try {
      await this.#request((docker, signal) => this.#negotiate(docker, signal), pingTimeoutMs)
    } catch (cause) {
      if (!(cause instanceof FndError)) throw cause
      const reason = cause.detail?.slice(`${this.address}: `.length) ?? ''
      this.#setState({ kind: 'down', reason })
    }
  }

  #setState(state: EngineState): void {
    if (this.#isClosed || state.kind === this.#state.kind) return
    this.#state = state
    if (state.kind !== 'up') this.#facts = undefined
    if (state.kind === 'down') {
      this.#probeIn(probeDownMs)
      // The TLS certificates may have been renewed by the time the daemon is back.
      this.#client = undefined
      // Requests to a daemon that hangs fail now instead of at their own timeouts.
      for (const abort of [...this.#pending]) abort(state.reason)
    }
    this.#options.onState(state)
  }
}

/**
 * Returns a view of the client whose requests are aborted by the signal. Otherwise requests to a
 * hung daemon would keep their connections indefinitely. Streams that are already open stay open.
 */
function withSignal(docker: Docker, signal: AbortSignal, version: string | undefined): Docker {
  const modem: Docker['modem'] = Object.create(docker.modem, { version: { value: version } })
  const dial = (...[options, callback]: Parameters<typeof modem.dial>) =>
    modem.dial(
      { ...withoutRepeatedOptions(options), abortSignal: options.abortSignal ?? signal },
      callback,
    )
  const bounded = Object.create(modem, { dial: { value: dial } })
  return Object.create(docker, { modem: { value: bounded } })
}

type DialOptions = Parameters<Docker['modem']['dial']>[0]

/** dockerode sends the options of a request both in its URL and as its body. */
function withoutRepeatedOptions(request: DialOptions): DialOptions {
  // podman would pass the body on to the container's stdin, ahead of the real input.
  if (request.path.endsWith('/attach?')) return { ...request, file: Buffer.alloc(0) }
  // A new container's options include its secrets, and podman logs URLs.
  if (!request.path.startsWith('/containers/create')) return request
  const { name, platform, ...body } = Object(request.options)
  const query = { ...(name && { name }), ...(platform && { platform }) }
  return { ...request, options: { _query: query, _body: body } }
}

/** dockerode follows redirects with requests that have no error handler, which would crash fnd. */
function withoutRedirects(docker: Docker): Docker {
  type Build = (options: object, ...rest: readonly unknown[]) => void
  const modem = docker.modem as unknown as { buildRequest: Build }
  const build = modem.buildRequest
  modem.buildRequest = (options, ...rest) =>
    build.call(modem, { ...options, maxRedirects: 0 }, ...rest)
  return docker
}

/** Whether the error is a bug in fnd; operational errors carry a system or library code. */
function isBug(cause: unknown): boolean {
  if (cause instanceof AssertionError) return true
  const isProgrammer = cause instanceof TypeError || cause instanceof ReferenceError
  return isProgrammer && !('code' in cause)
}

async function connect(host: DockerHost | undefined): Promise<Docker> {
  const { default: Client } = await import('dockerode')
  if (host === undefined) throw new FndError('docker-unavailable')
  // An undefined host keeps the library from taking one from the environment.
  if (host.kind === 'unix') return new Client({ socketPath: host.path, host: undefined } as never)
  const base = { host: host.host, port: host.port }
  if (host.certDir === undefined) return new Client({ ...base, protocol: 'http' })
  const pem = (name: string) => readFileSync(join(host.certDir ?? '', name))
  const tls = { ca: pem('ca.pem'), cert: pem('cert.pem'), key: pem('key.pem') }
  return new Client({ ...base, protocol: 'https', ...tls })
}

async function fetchFacts(docker: Docker): Promise<EngineFacts> {
  const [info, version] = await Promise.all([docker.info(), docker.version()])
  const security: readonly string[] = info.SecurityOptions ?? []
  const components: readonly { readonly Name?: string }[] = version.Components ?? []
  const isPodman = components.some(({ Name = '' }) => /podman/i.test(Name))
  const remapped = security.includes('name=userns') ? info.DockerRootDir : ''
  const [, uid = 0, gid = 0] = /\/(\d+)\.(\d+)$/.exec(remapped) ?? []
  return {
    version: version.Version,
    areUidsMapped: security.some(option => /rootless|name=userns/.test(option)),
    isRootless: security.includes('name=rootless'),
    idOffsets: { uid: Number(uid), gid: Number(gid) },
    hasSelinux: security.includes('name=selinux'),
    isPodman,
    rootDir: info.DockerRootDir ?? '',
    hasContainerdStore: String(info.DriverStatus).includes('io.containerd.snapshotter'),
    containerdSocket: info.Containerd?.Address,
    addressPools: info.DefaultAddressPools?.map(({ Base }: { Base: string }) => Base),
    hasCgroupV2: info.CgroupVersion === '2',
    // Only Docker's values are known to be reliable.
    hasMemoryLimits: isPodman || info.MemoryLimit !== false,
    hasPidsLimits: isPodman || info.PidsLimit !== false,
    hasSeccomp: security.some(option => /^name=seccomp(?!,profile=unconfined)/.test(option)),
    // Not every podman can update a container through this API.
    hasCpuWeights: info.CPUShares === true && !isPodman,
  }
}

/** The daemon's own message, without the text that dockerode adds. */
function dockerText(cause: unknown): string {
  const { json, reason, message } = cause as {
    json?: { message?: string } | null
    reason?: string
    message?: string
  }
  return json?.message ?? message ?? reason ?? String(cause)
}
