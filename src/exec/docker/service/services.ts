/** Starts the commands of web services in containers. The Docker driver loads this on first use. */

import { FndError } from '../../../base/errors.ts'
import type { DockerConfig } from '../../../config/docker.ts'
import { ulimitLabels } from '../../../model/services/ulimits.ts'
import type { FnSpec, Instance, OutputSink, StartSpec } from '../../driver.ts'
import { hardLimit, openFilesHardMax } from '../../host/host.ts'
import { fileUseOfService, openFilesMaxFor } from '../../instances/open-files.ts'
import { failureGraceMsOf } from '../../instances/stops.ts'
import { policyOf } from '../../policy.ts'
import type { OutputReceiver } from '../../process/child.ts'
import { ContainerReadiness } from '../../readiness/container.ts'
import { webOptionsOf } from '../../readiness/web.ts'
import type { ServiceRecords } from '../../service/records.ts'
import type { CommandOptions } from '../../service/running.ts'
import { ServiceProcess } from '../../service/service-process.ts'
import type { Container } from '../container/container.ts'
import type { ContainerLimits, ServicePlan } from '../container/container-spec.ts'
import { DockerError, type Engine } from '../daemon/engine.ts'
import { ServiceContainer } from '../enter/service-container.ts'
import type { ImageInfo } from '../images/images.ts'
import type { ContainerLauncher, LaunchRequest } from '../launcher.ts'
import { ContainerCommand } from './command.ts'
import { type CompletionDeps, replayCompletion, watchForCompletion } from './completions.ts'
import { ContainerEndpoint } from './endpoint.ts'
import { readFilePermissions, runsAsOwnUser } from './file-permissions.ts'
import { ImageFiles } from './image-files.ts'
import { volumeWarningsOf, whyFilesAreLost } from './image-volumes.ts'
import { findLayout } from './layout.ts'
import { LimitWatch } from './limit-watch.ts'
import { type ServiceLimits, serviceLimitsOf, withServiceLimits } from './limits.ts'
import {
  commandOf,
  exactCommandOf,
  needsInit,
  oneOffCommandOf,
  portOf,
  releasedWordsOf,
  scheduledCommandOf,
} from './plan.ts'

export interface ContainerServicesDeps extends CompletionDeps {
  readonly config: DockerConfig
  readonly limits: ContainerLimits
  readonly engine: Engine
  readonly launcher: ContainerLauncher
  readonly images: { ensure(spec: FnSpec): Promise<ImageInfo> }
  readonly records: ServiceRecords
  readonly onNotice: (detail: string) => void
}

const shellLookupsMax = 256

/** The methods reject with `FndError`, `DockerError` or a system error. */
export class ContainerServices {
  readonly #deps: ContainerServicesDeps
  /** By image id. The lookup costs a container, which each run of a schedule would pay. */
  readonly #hasShell = new Map<string, boolean>()
  readonly #readiness: ContainerReadiness
  readonly #imageIds = new Map<ServiceProcess, string>()
  /** The containers of instances and workers. */
  readonly #containers = new Map<ServiceProcess, ServiceContainer>()

  constructor(deps: ContainerServicesDeps) {
    this.#deps = deps
    this.#readiness = new ContainerReadiness(deps.engine)
  }

  imagesInUse(): Iterable<string> {
    return this.#imageIds.values()
  }

  containersOf(fnId: string): ServiceContainer[] {
    return [...this.#containers.values()].filter(({ spec }) => spec.fnId === fnId)
  }

  async startWeb(spec: StartSpec, id: string, signal: AbortSignal): Promise<Instance> {
    const { images, records } = this.#deps
    const image = await images.ensure(spec)
    const port = portOf(spec, image)
    let process: ServiceProcess<ContainerCommand> | undefined
    let judged: Promise<void> | undefined
    try {
      await this.#checkReachable(spec)
      await replayCompletion(this.#deps, spec)
      const env = spec.service?.setsPort === false ? {} : { PORT: String(port) }
      process = await this.#start(spec, image, 'web', { id, env })
      process.sandboxed.container.freezer.onOutage = spec.checkOwner?.reportOutage
      judged = watchForCompletion(this.#deps, spec, image, process.sandboxed)
      const endpoint = new ContainerEndpoint({
        hostname: process.sandboxed.hostname,
        pid: process.pid,
        port,
        isPortGiven: spec.service?.port !== undefined,
        exposed: image.ports,
      })
      const history = records.startHistoryOf(spec)
      const options = { ...webOptionsOf(spec), id, signal, port, endpoint, history }
      const instance = await this.#readiness.start({ process, spec, image }, options)
      this.#containers.get(process)?.markReady()
      if (spec.purpose === 'trial') await records.searchTrial(spec, process)
      for (const text of volumeWarningsOf(spec, image)) process.note(text)
      const exited = judged.then(() => instance.exited)
      return { ...instance, exited, output: process.output.bind(process) }
    } catch (cause) {
      await process?.stop(failureGraceMsOf(spec, spec.purpose))
      await judged
      if (!(cause instanceof FndError) || cause.failure === undefined) throw cause
      const failure = { ...cause.failure, exposed: image.ports }
      throw new FndError(cause.code, { detail: cause.detail, failure })
    }
  }

  async startCommand(
    spec: StartSpec,
    type: string,
    options: CommandOptions,
  ): Promise<ServiceProcess> {
    return this.#start(spec, await this.#deps.images.ensure(spec), type, options)
  }

  readImage<T>({ id }: ImageInfo, read: (files: ImageFiles) => Promise<T>): Promise<T> {
    const { launcher, engine } = this.#deps
    return launcher.withIdleContainer(id, container => read(new ImageFiles(engine, container)))
  }

  async #start(
    spec: StartSpec,
    image: ImageInfo,
    type: string,
    options: CommandOptions,
  ): Promise<ServiceProcess<ContainerCommand>> {
    const { engine, records } = this.#deps
    const { id, oneOff } = options
    const runsOnce = type === 'release' && spec.service?.runsOnce
    const service = await this.#planOf(spec, image, runsOnce ? 'web' : type, options)
    // With these two variables, a program that also supports Fn would wait for Fn's calls.
    const { FN_LISTENER, FN_FORMAT, ...env } = { ...spec.env, ...options.env }
    // Output can arrive before its receiver exists. The container's stream pauses meanwhile.
    const receiver = Promise.withResolvers<OutputReceiver>()
    let watch: LimitWatch | undefined
    const output: OutputSink = {
      output: async (_, stream, chunk) => {
        const written = (await receiver.promise)(stream, chunk)
        watch?.onOutput(chunk)
        await written
      },
    }
    const request = { spec, instanceId: id, containerId: id, image: image.id, env, service, output }
    const { container, limits } = await this.#launch(request)
    container.streams.markServing()
    try {
      const layout = await findLayout(engine, container)
      if (type === 'web' && layout !== undefined && layout.hostname === undefined)
        throw refusal('its container has no address; a web service needs a bridge network')
      const command = new ContainerCommand(container, layout?.hostname, receiver.resolve)
      if (oneOff?.terminal !== undefined) command.input?.resize(oneOff.terminal)
      spec.onSpawn?.(command)
      const dirs = this.#deps.launcher.kept.rememberDirs(container.id, layout?.dirs ?? [])
      // The daemon removes the files together with the container, and `KeptContainers` saves them.
      const files = { open: () => dirs, remove: () => undefined, hold: () => container.holdFiles() }
      const own = { cwd: undefined, isDiskPolled: dirs.length > 0, hasLastScan: false }
      const started = records.follow(
        spec,
        options,
        common =>
          new ServiceProcess(command, files, { ...common, ...own, beforeRemoval: undefined }),
      )
      if (container.isAdopted)
        started.note('fnd has restarted, and this container has kept running')
      if (spec.purpose !== 'exec') {
        if (!container.isAdopted) for (const text of limits.notes) started.note(text)
        const applied = layout?.limits ?? withServiceLimits({}, limits)
        watch = new LimitWatch(container, applied, text => started.note(text))
      }
      this.#imageIds.set(started, image.id)
      if (spec.purpose === 'instance' || spec.purpose === 'worker')
        this.#containers.set(started, new ServiceContainer(this.#deps, container, spec, id))
      void started.exited.then(() => {
        this.#imageIds.delete(started)
        this.#containers.delete(started)
      })
      return started
    } catch (cause) {
      await container.stop(failureGraceMsOf(spec, spec.purpose))
      throw cause
    }
  }

  /** Only an attempt shows whether the daemon may raise a limit above fnd's own. */
  async #launch(
    request: LaunchRequest & { readonly service: ServicePlan },
    isCappedByHost = false,
  ): Promise<{ container: Container; limits: ServiceLimits }> {
    const { launcher, config } = this.#deps
    const { spec, service } = request
    const limits = serviceLimitsOf(spec.service ?? {}, {
      config,
      openFiles: service.openFilesMax,
      hostMaxOf: name => hardLimit(ulimitLabels[name]),
      isCappedByHost,
    })
    try {
      const container = await launcher.launch({ ...request, service: { ...service, limits } })
      return { container, limits }
    } catch (cause) {
      if (!(cause instanceof DockerError)) throw cause
      if (!isCappedByHost && /rlimit/i.test(cause.message)) return this.#launch(request, true)
      throw programErrorOf(cause) ?? cause
    }
  }

  async #planOf(
    spec: StartSpec,
    image: ImageInfo,
    type: string,
    { oneOff }: CommandOptions,
  ): Promise<ServicePlan> {
    const whyHidden = whyFilesAreLost(spec, image)
    if (whyHidden !== undefined) throw refusal(whyHidden)
    const line = oneOff?.line ?? spec.service?.commands?.[type]
    if (line === undefined) throw refusal(`${spec.appName}/${spec.fnName} has no ${type} process`)
    // `STOPSIGNAL` is meant for the image's server, and may kill another program outright.
    const stopSignal = type === 'web' || line === '' ? image.stopSignal : 'SIGTERM'
    const exact = oneOff
      ? await this.#oneOffCommandOf(spec, image, oneOff)
      : exactCommandOf(line, image, stopSignal, spec.service)
    // `fnd exec` bypasses the image's own init, so its command always needs one.
    const mayHaveInit = oneOff !== undefined || spec.service?.hasInit !== false
    const programOf = (split?: typeof releasedWordsOf) => {
      const command = exact ?? commandOf(line, image, stopSignal, spec.service?.entrypoint, split)
      return { command, needsInit: mayHaveInit && needsInit(command, image) }
    }
    const ownsFiles = image.user !== '' && spec.files?.mounts.some(one => !one.isReadOnly)
    const openFiles = openFilesMaxFor(fileUseOfService(spec), this.#deps.limits.openFilesMax)
    return {
      process: policyOf(spec, spec.purpose).outlivesFnd ? spec.process : undefined,
      ...programOf(),
      asReleased: programOf(releasedWordsOf),
      filePermissions:
        ownsFiles || spec.service?.fileModes
          ? await this.readImage(image, files => readFilePermissions(spec, image, files))
          : undefined,
      // On some hosts, the daemon cannot exceed the limit that fnd has either.
      openFilesMax: Math.min(openFiles, openFilesHardMax()),
      user: await this.#userOf(spec, image),
      stopSignal,
      unsetVariables: spec.service?.unsetVariables?.filter(name =>
        image.env.some(one => one.startsWith(`${name}=`)),
      ),
      hasTerminal: !oneOff && spec.service?.hasTerminal,
      keepsStdinOpen: !oneOff && spec.service?.keepsStdinOpen,
      input: oneOff?.stdio && (oneOff.terminal === undefined ? 'pipe' : 'terminal'),
    }
  }

  async #oneOffCommandOf(
    spec: StartSpec,
    image: ImageInfo,
    { words, line }: NonNullable<CommandOptions['oneOff']>,
  ): Promise<ServicePlan['command']> {
    if (spec.purpose !== 'schedule') return oneOffCommandOf(words, line)
    const hasShell =
      this.#hasShell.get(image.id) ??
      (await this.readImage(image, files => files.ownerOf('/bin/sh'))) !== undefined
    if (this.#hasShell.size >= shellLookupsMax) this.#hasShell.clear()
    this.#hasShell.set(image.id, hasShell)
    return scheduledCommandOf(line, hasShell, [...image.env, ...Object.keys(spec.env)])
  }

  async #userOf(spec: StartSpec, image: ImageInfo): Promise<string | undefined> {
    const { mount, service } = spec
    if (mount !== undefined && runsAsOwnUser(spec)) return `${mount.uid}:${process.getegid?.()}`
    if (!this.#deps.config.isRootForbidden) return service?.user
    // Any name can stand for uid 0, so the container gets the number that was checked.
    const { uid, gid } = await this.readImage(image, files => files.idsOf(image.user))
    if (uid !== 0) return `${uid}:${gid}`
    throw refusal('the image runs as root, which FND_FORBID_CONTAINER_ROOT forbids; give it a USER')
  }

  /**
   * Refuses a service whose container fnd could not reach. On this machine, the address of a remote
   * or rootless container would lead nowhere, or to another container.
   */
  async #checkReachable({ network }: StartSpec): Promise<void> {
    const { host } = this.#deps.config
    if (network === 'none') throw refusal('a web service needs --network host')
    if (host?.kind === 'tcp' && !/^(?:localhost|127\.[\d.]+|\[?::1\]?)$/.test(host.host))
      throw refusal('a web service needs a Docker daemon on the same machine as fnd')
    if ((await this.#deps.engine.facts()).isRootless)
      throw refusal('fnd cannot reach the ports of a rootless Docker daemon')
  }
}

/** Without an init, it is the daemon that finds a program missing or not executable. */
function programErrorOf({ message }: DockerError): FndError | undefined {
  const output = /\bexec: ".*|executable file .*not found.*/.exec(message)?.[0]
  if (output === undefined) return undefined
  const reason = 'its program cannot be executed'
  const failure = { cause: 'command-not-found', reason, output } as const
  return new FndError('init-failed', { detail: `${reason}: ${output}`, failure })
}

function refusal(reason: string): FndError {
  const failure = { cause: 'refused', reason, output: '' } as const
  return new FndError('init-failed', { detail: reason, failure })
}
