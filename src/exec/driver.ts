import type { Address } from '../base/parse/address.ts'
import type { ExchangeLimits, Exchanger } from '../http/client/exchange.ts'
import type { FileMount } from '../model/images/mounted-files.ts'
import type { Separation } from '../model/network/separation.ts'
import type { RouteSettings, ServiceSettings } from '../model/settings/settings.ts'
import type { Tickets } from '../runtime/tickets.ts'
import type { Secret } from '../store/state/kinds/secrets/secrets.ts'
import type { VolumeMount, VolumeSpec } from './files/volume.ts'
import type { InstanceNetwork } from './network.ts'
import type { Purpose } from './policy.ts'
import type { ThreadReading } from './pool/blocking.ts'
import type { CheckOwner } from './readiness/liveness.ts'
import type { StartProgress } from './readiness/progress.ts'
import type { SiteSpec } from './static/spec.ts'

/** Describes the instances of a function. Two specs with the same `key` may share instances. */
export interface FnSpec extends Separation {
  /** SHA-256 over all that an instance depends on: image, config, memory and the like. */
  readonly key: string
  /**
   * For a service: like `key`, but the same in every release of fnd. A container that outlives an
   * upgrade is recognized by it.
   */
  readonly lastingKey?: string
  /** Like `lastingKey`, but a restart leaves it unchanged. */
  readonly definition?: string
  readonly fnId: string
  /** Set for instances of one version, whose load is counted apart from the function's. */
  readonly routeId?: string
  /** The number of the function's version, for its log and its history. It is not in `key`. */
  readonly version?: number | undefined
  readonly fnName: string
  readonly appId: string
  readonly appName: string
  readonly image: string
  readonly memoryMb: number
  /** An instance may exceed `memoryMb`, and use whatever its node has free. */
  readonly hasNoMemoryLimit?: boolean
  /** The CPU limit of an instance, in thousandths of a core. */
  readonly milliCpus?: number | undefined
  readonly timeoutMs: number
  readonly idleTimeoutMs: number
  /** Time between SIGTERM and SIGKILL; absent: the default. */
  readonly stopTimeoutS?: number
  /** App config, then fn config, then the reserved FN_* names, which win. */
  readonly env: Readonly<Record<string, string>>
  /** Encrypted secrets, which are added to `env` when an instance starts. */
  readonly secrets?: readonly Secret[]
  /** The encrypted Redis password, if the instance gets `REDIS_URL` from this node. */
  readonly redis?: string
  /** The function has a volume or a private port. `policy.ts` says what follows from that. */
  readonly holdsState?: boolean
  readonly volume?: VolumeSpec
  /** Calls that one instance takes at a time. */
  readonly concurrency: number
  /** The function is a web service, so `timeoutMs` limits the time without traffic on a call. */
  readonly isService?: boolean
  /** The function's calls are refused until `fnd start`. */
  readonly isStopped?: boolean
  /** Set together with `isStopped` if the service has ended by itself. */
  readonly isFinished?: boolean
  /** Set for a static site, whose calls need no instance. */
  readonly staticSite?: SiteSpec
  /** Calls may exceed `concurrency`; see `pool/overbooking.ts`. */
  readonly mayOverbook?: boolean
  readonly instancesMin: number
  readonly instancesMax: number
  /** `instancesMax` is the total in the cluster, of which each node keeps its share. */
  readonly isSpread?: boolean
  /** Set for the instances of `isolated.ts`. */
  readonly isIsolated?: boolean
  /** `none` cuts the instance off from every network, loopback included. */
  readonly network: 'host' | 'none'
  /** The protocol of the function; all but http-stream are for containers only. */
  readonly format: Format
  /** Decides where the older formats of Fn and IronFunctions differ. */
  readonly dialect: 'fn' | 'iron'
  /** Set while a rollout starts these instances, and they get no calls yet. */
  readonly isStandby?: boolean
  readonly route?: Pick<RouteSettings, 'path' | 'tmpMb'>
  readonly service?: ServiceSettings
  /** The versions of Node that fit, if the service needs the host's Node. */
  readonly nodeRange?: string
  /** For an image: the architecture that a node's daemon must have. */
  readonly architecture?: string
  /** When the image is fetched from its registry. */
  readonly pull: 'missing' | 'always' | 'never'
  /** Pins the image (`sha256:<hex>`) regardless of its tag; absent: follow the tag. */
  readonly digest?: string
  /** The bundle that holds the image, if it is in no registry. */
  readonly layers?: string | undefined
  /** An idle instance is paused after this time, where its driver can; Infinity: never. */
  readonly pauseAfterMs: number
  /** The syslog receiver that gets a copy of the output; '' for none. */
  readonly syslogUrl: string
}

/** The most memory that a process of the spec can come to use. */
export function memoryLimitMbOf({ memoryMb, hasNoMemoryLimit }: FnSpec): number {
  return hasNoMemoryLimit ? Number.POSITIVE_INFINITY : memoryMb
}

/** The time that a function has to start. `serverMs` is the server's setting. */
export function functionStartMsOf({ service }: FnSpec, serverMs: number): number {
  return service?.startTimeoutS === undefined ? serverMs : service.startTimeoutS * 1000
}

/** A spec with what the steps of `start/steps.ts` have added for one start. */
export interface StartSpec extends FnSpec {
  readonly purpose: Purpose
  /** `web`, a worker's name such as `worker.1`, `release`, `exec`, or `command` for a schedule. */
  readonly process: string
  /** Set if the function has a volume. */
  readonly mount?: VolumeMount
  /** The project files that a container mounts. `copyTo` creates a directory with them. */
  readonly files?: {
    /** `path` is relative to the copy. */
    readonly mounts: readonly (FileMount & { readonly path: string; readonly isFile: boolean })[]
    copyTo(dir: string): Promise<void>
  }
  readonly secretFiles?: readonly { readonly target: string; readonly value: string }[]
  /** Opens a port in a container's network, given a process in that network. */
  readonly listenInside?: (pid: number) => Disposable | undefined
  /** Set unless the process has no network, or fnd cannot enter its network. */
  readonly appNetwork?: InstanceNetwork
  /** Where visitors reach a web service now, for its health checks. */
  readonly site?: () => Site
  /** Set if memory is charged by measured use. Receives the process as soon as it exists. */
  readonly onSpawn?: (process: MeasuredProcess) => void
  /** Set with `onSpawn`: the memory that the heap is sized for, at most the node's total. */
  readonly heapMb?: number
  /** Set for a service with private ports. */
  readonly hasTrigger?: boolean
  /**
   * Set if the service's `port` is also a private port, by `tcp` or `any-port`. Returns whether
   * visitors may use that port now.
   */
  readonly sharesPort?: () => boolean
  /** Set if a published TCP port leads to the service's `port`. */
  readonly isPortPublished?: boolean
  /** Set for the instances and trials of a service, and for a job. */
  readonly progress?: StartProgress | undefined
  /**
   * Called if the process exits with 0 unasked, and has never listened on a port. The call comes
   * before the start rejects or `exited` settles.
   */
  readonly onCompleted?: (() => void) | undefined
  readonly checkOwner?: CheckOwner | undefined
  /** Set if the start of a web service without a health path is to replace another version. */
  readonly formerVersion?: FormerVersion | undefined
  /** Called again and again while a check has no response, and with undefined when it has ended. */
  readonly onUnanswered?: ((check: UnansweredCheck | undefined) => void) | undefined
}

/** The version of a web service that a start is to replace. */
export interface FormerVersion {
  /** The status with which it responds to `GET /`; undefined if that is unknown. */
  status(): Promise<number | undefined>
  /** Whether the change may yet reach other services of the app, which the new version may need. */
  awaitsSiblings(): boolean
}

/** The request that checks the start of a web process, which listens but has not responded. */
export interface UnansweredCheck {
  /** Such as `GET /`. */
  readonly request: string
  readonly ageMs: number
  /** Replaces the instance's own `connect`. */
  connect(limits: ExchangeLimits): Exchanger
}

export interface Site {
  readonly scheme: 'http' | 'https'
  /** The host names, the likeliest first. */
  readonly hosts: readonly string[]
}

/**
 * `http-stream`: HTTP over a unix socket. `http` and `json`: call after call over stdin and stdout.
 * `default`: a container for each call.
 */
export type Format = 'http-stream' | 'http' | 'json' | 'cloudevent' | 'default'

/** Receives an instance's output, in chunks that are not yet split into lines. */
export interface OutputSink {
  output(instanceId: string, stream: 'stdout' | 'stderr', chunk: Uint8Array): void | Promise<void>
}

export interface Exit {
  readonly code: number | null
  readonly signal: string | null
  /** The kernel or fnd's memory poll killed the process for using more than `memoryMb`. */
  readonly outOfMemory: boolean
  /** The reason, if the process was ended within its limit because the node had no memory left. */
  readonly nodeMemory?: string
  /** The result of the health check, if the process was stopped for failing it. */
  readonly failedCheck?: string | undefined
}

export function exitText({ code, signal, outOfMemory, nodeMemory, failedCheck }: Exit): string {
  if (failedCheck !== undefined) return `a failed health check (${failedCheck})`
  return nodeMemory ?? (outOfMemory ? 'out of memory' : (signal ?? `exit code ${code}`))
}

/** A process that fnd has stopped for a reason has failed, whatever its exit code is. */
export function hasFailed({ code, nodeMemory, failedCheck }: Exit): boolean {
  return code !== 0 || (nodeMemory ?? failedCheck) !== undefined
}

/** Avoids the words "out of memory", at which released CLIs advise raising `--memory`. */
export function nodeMemoryText(detail: string): string {
  return `no memory left on the node (${detail})`
}

export interface MeasuredProcess {
  readonly released: Promise<Exit>
  /** The memory that the kernel cannot reclaim from the process; undefined if unavailable. */
  heldBytes(): number | undefined
  /** The CPU time of the process and its children so far; undefined if unavailable. */
  cpuMs?(): number | undefined
  /** A total that includes this and all other measured processes. Containers are in no total. */
  totalBytes?(): number
  /** Stops the process, with `reason` as the `nodeMemory` of its exit. */
  endForNode(reason: string, graceMs: number): void
}

/** The private ports of an instance. */
export interface TcpPorts {
  /** The address at which fnd reaches `port`; undefined unless that is a private port. */
  addressOf(port: number): Address | undefined
  /** Where fnd connects for a check of its own, also to a port that is not private. */
  boundAddressOf(port: number): Address | undefined
  /** Aborted when the instance begins to stop, or has exited. */
  readonly stopping: AbortSignal
  /** The service has no HTTP port, or that port is also private and the service has no trigger. */
  readonly refusesCalls: boolean
  /**
   * Whether the service's `port` has responded in HTTP. Set with `any-port`, and for a port that is
   * in `tcp` too while the service has a trigger.
   */
  readonly speaksHttp?: boolean | undefined
  /** Updates `speaksHttp` if the port has been silent so far. That can take some seconds. */
  readonly probeSilentPort?: () => Promise<void>
}

export interface PortChoice {
  readonly port: number
  readonly others: readonly number[]
}

/** A running instance that serves http-stream calls. */
export interface Instance {
  readonly id: string
  readonly pid: number
  /** Creates the client for calls. The runner does so once, and closes it on exit. */
  connect(limits: ExchangeLimits): Exchanger
  /** Present where calls that the instance has not begun can be recalled. */
  readonly tickets?: Tickets | undefined
  /** Whether fnd's runtime knows the handlers; see `endQuery`. */
  readonly answersEndQueries?: boolean
  readonly tcp?: TcpPorts | undefined
  /** The code is an HTTP server with routes of its own, and not a function's handler. */
  readonly servesHttp?: boolean
  /** The code is a Worker that has handlers for schedules or queues, but no `fetch`. */
  readonly takesOnlyEvents?: boolean | undefined
  /** Set if fnd had several ports to choose from. */
  readonly portChoice?: PortChoice | undefined
  /** The status with which a web service responded while it started, if it got a request. */
  readonly status?: number
  /**
   * If present, a failed call does not replace the instance, which holds files and sessions. The
   * runner calls `recheck` instead, and the instance stops by itself if its checks then fail.
   */
  recheck?(callTimeoutMs: number): void
  /** Whether the instance passes its health check within this time. Never rejects. */
  responds?(withinMs: number): Promise<boolean>
  /** Returns the status of that check, or undefined without a response in time. Never rejects. */
  sendCheck?(withinMs: number): Promise<number | undefined>
  /** Whether a web server responds to any request, whatever its health is. Never rejects. */
  stillServes?(): Promise<boolean>
  /** For a service in a container: the beginning and the end of what it has printed. */
  output?(): string
  /** Settles when every process of the instance is gone. Never rejects. */
  readonly exited: Promise<Exit>
  /**
   * SIGTERM, then SIGKILL after `graceMs`, even if paused. Resolves once it is cleaned up. A later
   * `stop(0)` ends the grace period.
   */
  stop(graceMs: number): Promise<void>
  /** Resident bytes of all its processes; undefined if unavailable. */
  memoryBytes(): number | undefined
  /** CPU time that its processes have used, in ms; undefined if unavailable. */
  cpuMs?(): number | undefined
  /** The state of the thread that runs its event loop; undefined if unavailable. */
  mainThread?(): ThreadReading | undefined
  /**
   * Freezes an idle instance. Rejects with `FndError`, in which case it keeps running. Only
   * instances with both `pause` and `resume` are paused, and the two never overlap.
   */
  pause?(): Promise<void>
  /** Rejects with `FndError` if the instance cannot be resumed; it must then be stopped. */
  resume?(): Promise<void>
}

/** One way to run functions. Each driver passes `test/contract/driver.ts`. */
export interface Driver extends AsyncDisposable {
  readonly name: string
  /** Whether this driver runs images of this form. */
  takes(image: string): boolean
  /** Fetches what the image needs; concurrent callers share one fetch. Rejects with `FndError`. */
  prepare(spec: FnSpec): Promise<void>
  /** Describes the fetch in progress, for the error of a call that timed out waiting for it. */
  describeFetch?(spec: FnSpec): string | undefined
  /**
   * Starts an instance and resolves when it accepts calls. Rejects with `FndError`
   * `init-failed` or `init-timeout`, after removing whatever was started.
   */
  start(spec: StartSpec, instanceId: string, signal: AbortSignal): Promise<Instance>
  /** The isolation that this node enforces, for `fnd doctor` and the function's JSON. */
  isolation(spec?: FnSpec): Isolation
}

export interface Isolation {
  readonly level: 'namespaces' | 'process'
  readonly measures: readonly IsolationMeasure[]
}

export interface IsolationMeasure {
  readonly name: string
  readonly enforced: boolean
  /** One sentence on how the measure is enforced, or why it is not. */
  readonly note: string
}
