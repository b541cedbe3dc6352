/**
 * The process driver: runs bundles as processes of this host, confined as far as the host allows.
 * A module is run by fnd's own executable and the runtime script, from a spare where there is one;
 * a program of a bundle is executed directly.
 */

import { existsSync } from 'node:fs'
import { assert, FndError } from '../../base/errors.ts'
import { mebibyte } from '../../base/parse/size.ts'
import type { PacedTimer } from '../../base/time/paced-timer.ts'
import { isSystemError } from '../../linux/errors.ts'
import type { FilesManifest } from '../../model/images/mounted-files.ts'
import type { ImageManifest } from '../../model/images/stored-image.ts'
import { containerBundleError, type Manifest } from '../../model/manifests/manifest.ts'
import { nodeSupportIn } from '../../model/manifests/on-node.ts'
import type { ServiceManifest } from '../../model/manifests/service.ts'
import type { SiteManifest } from '../../model/manifests/site.ts'
import type { RuntimeJob } from '../../runtime/start.ts'
import {
  type Driver,
  type FnSpec,
  functionStartMsOf,
  type Instance,
  type Isolation,
  type OutputSink,
  type StartSpec,
} from '../driver.ts'
import { removeTree } from '../files/remove-tree.ts'
import { HostNode } from '../host/host-node.ts'
import { ServiceRecords } from '../service/records.ts'
import type { CommandOptions } from '../service/running.ts'
import type { ServiceProcess } from '../service/service-process.ts'
import type { HostProcess, Services } from '../service/services.ts'
import type { Cgroup } from './cgroups/cgroup.ts'
import { isolationOf } from './isolation.ts'
import { bunHeapEnv } from './languages/heaps.ts'
import { watchMemory } from './limits/memory-watch.ts'
import { pidsLimitOn } from './limits/pids-limit.ts'
import { type NodeLaunch, NodeLauncher, probeInSandbox } from './on-node.ts'
import { type HostOptions, type OpenedHost, openHost } from './open-host.ts'
import { mainThread } from './proc.ts'
import { waitUntilReady } from './ready.ts'
import { readIfRunning, SandboxedProcess } from './sandboxed-process.ts'
import { Spares } from './spare.ts'
import { type Env, programEnv, runtimeHeadBytes, startEnvOf } from './specs/environment.ts'
import {
  fitsSpare,
  openFilesMaxOn,
  type ProcessHost,
  type ProcessSpec,
} from './specs/process-spec.ts'
import { programSpecOf } from './specs/program-spec.ts'
import { type ModuleBundle, RuntimeSpecs } from './specs/runtime-specs.ts'
import { checkEnv, startFailure } from './start-errors.ts'

/** What the driver needs to know of a bundle. */
export interface RunnableBundle<
  M = Omit<Manifest, 'version'> | ServiceManifest | SiteManifest | ImageManifest | FilesManifest,
> {
  readonly dir: string
  /** If set, `dir` is an overlay layer on this directory. */
  readonly base?: string | undefined
  readonly manifest: M
}

type FunctionBundle = RunnableBundle<Omit<Manifest, 'version'>> & ModuleBundle

export interface RunnableBundles {
  get(hash: string): RunnableBundle | undefined
  /** Verifies a bundle, and fetches it if necessary. Rejects with `FndError`. */
  ensure?(hash: string): Promise<unknown>
  /** Makes a copy that shares no inode with the store. `target` must not exist. */
  copy(hash: string, target: string): Promise<void>
  isCopyIntact?(hash: string, dir: string, copiedMs: number): boolean
}

export interface ProcessDriverOptions extends HostOptions {
  /** The server's limit on the head of a request, which instances must accept too. */
  readonly requestHeadBytesMax?: number
  readonly version: string
  readonly bundles: RunnableBundles
  readonly output: OutputSink
  /** Called when spare runtimes repeatedly fail to start. */
  readonly onSparesGivenUp: (detail: string) => void
  /** Called once if the host allows web services no overlay. */
  readonly onOverlayRefused?: (detail: string) => void
  /** Called if the host's Node does not run in the sandbox, and again only for another reason. */
  readonly onNodeUnusable?: (detail: string) => void
}

const scheme = 'bundle:'

export class ProcessDriver implements Driver {
  readonly name = 'process'
  readonly hostNode = new HostNode(({ path }) => this.#canRunNode(path))
  readonly #options: ProcessDriverOptions
  readonly #host: ProcessHost
  readonly #runDir: string
  readonly #refusals: OpenedHost['refusals']
  readonly #isolationHint: string
  readonly #specs: RuntimeSpecs
  readonly #spares: Spares
  readonly #nodeLauncher: NodeLauncher
  readonly #processes = new Set<SandboxedProcess>()
  readonly #watch: PacedTimer | undefined
  /** Cgroups that are being created for programs. */
  readonly #pending = new Set<Promise<Cgroup> | undefined>()
  /** The records of running services. The Docker driver adds its services too. */
  readonly records: ServiceRecords
  #services: Services | undefined
  #nodeFault: string | undefined
  #processCount = 0
  #closing: Promise<void> | undefined

  /** Rejects with `FndError`. */
  static async open(options: ProcessDriverOptions): Promise<ProcessDriver> {
    return new ProcessDriver(options, await openHost(options))
  }

  private constructor(
    options: ProcessDriverOptions,
    { host, runDir, refusals, isolationHint }: OpenedHost,
  ) {
    this.#options = options
    this.records = new ServiceRecords(options.output)
    this.#host = host
    this.#runDir = runDir
    this.#refusals = refusals
    this.#isolationHint = isolationHint
    const { requestHeadBytesMax = runtimeHeadBytes } = options
    this.#specs = new RuntimeSpecs(host.sandbox, requestHeadBytesMax)
    this.#nodeLauncher = new NodeLauncher({
      hostNode: this.hostNode,
      sandbox: host.sandbox,
      runDir,
      requestHeadBytesMax,
    })
    this.#spares = new Spares({
      count: options.config.spareRuntimes,
      start: sizeMb =>
        this.#spawn({
          ...this.#specs.runtimeSpec(undefined, 'host', undefined, {
            env: { ...bunHeapEnv(sizeMb), FND_SPARE: '1' },
          }),
          name: this.#newName(),
        }),
      filesStamp: () => host.sandbox.filesStamp(),
      onGivenUp: options.onSparesGivenUp,
    })
    if (host.cgroups?.hasMemory !== true) this.#watch = watchMemory(this.#processes)
  }

  takes(image: string): boolean {
    return image.startsWith(scheme)
  }

  async prepare(spec: FnSpec): Promise<void> {
    const { bundles } = this.#options
    const hash = spec.image.slice(scheme.length)
    await bundles.ensure?.(hash).catch(cause => {
      // A system error while verifying the files, such as a lack of descriptors or memory, would
      // also fail the start itself.
      throw cause instanceof FndError && cause.code === 'store-failed' && isSystemError(cause.cause)
        ? startFailure(cause.cause)
        : cause
    })
    this.#bundleOf(spec)
  }

  async start(spec: StartSpec, instanceId: string, signal: AbortSignal): Promise<Instance> {
    if (this.#closing !== undefined) throw new FndError('shutting-down')
    const deadlineMs =
      performance.now() + functionStartMsOf(spec, this.#options.config.startTimeoutMs)
    const { manifest, ...files } = this.#bundleOf(spec)
    if (manifest.kind === 'static') {
      throw new FndError('init-failed', { detail: 'a static site has no instances' })
    }
    if (manifest.kind === 'image' || manifest.kind === 'files') throw containerBundleError()
    if (manifest.kind === 'service') {
      const service = { ...files, manifest }
      return this.#withServices(all => all.startWeb(spec, service, instanceId, signal))
    }
    const isOnNode =
      spec.nodeRange !== undefined && nodeSupportIn({ ...manifest, version: 1 }) !== undefined
    const onNode = isOnNode ? await this.#prepareNode(spec, manifest) : undefined
    const bundle = { ...files, manifest, onNode }
    // A volume needs a mount point, which a read-only bundle may lack.
    const writable =
      (manifest.writable || spec.mount) && (await this.#startWritable(spec, bundle, instanceId))
    const sandboxed = writable?.sandboxed ?? (await this.#startProcess(spec, bundle, instanceId))
    try {
      const runtime = onNode ? `node/${onNode.version}` : `bun/${Bun.version}`
      const fdk = { version: `fnd/${this.#options.version}`, runtime }
      const info = { fndUrl: spec.env.FND_URL, fdk, isModule: manifest.kind !== 'program' }
      const endpoint = await waitUntilReady(sandboxed, deadlineMs, signal, info)
      if (
        writable &&
        manifest.writable &&
        spec.purpose === 'trial' &&
        sandboxed.port() !== undefined
      ) {
        // The process may listen before it has loaded its code, so the trial sends it a request.
        const web = { id: instanceId, port: Number(spec.env.PORT ?? programEnv.PORT), signal }
        return await this.#withServices(all => all.serve(writable, spec, web))
      }
      return {
        id: instanceId,
        pid: sandboxed.child.pid,
        ...endpoint,
        tickets: sandboxed.tickets,
        exited: sandboxed.released,
        stop: graceMs => sandboxed.stop(graceMs),
        memoryBytes: () => readIfRunning(sandboxed, () => sandboxed.memoryBytes()),
        cpuMs: () => readIfRunning(sandboxed, () => sandboxed.cpuMs()),
        mainThread: () => readIfRunning(sandboxed, () => mainThread(sandboxed.child.pid)),
      }
    } catch (cause) {
      await sandboxed.stop(0)
      throw startFailure(cause)
    }
  }

  async startCommand(
    spec: StartSpec,
    type: string,
    options: CommandOptions,
  ): Promise<ServiceProcess> {
    const { manifest: own, ...files } = this.#bundleOf(spec)
    // A one-off command is a process type of its own, which a function can have too.
    const processes = options.oneOff && { [type]: options.oneOff.line }
    const manifest = processes ? ({ ...own, version: 1, kind: 'service', processes } as const) : own
    if (manifest.kind !== 'service') {
      throw new FndError('init-failed', { detail: `${spec.fnName} is not a web service` })
    }
    return this.#withServices(all => all.start(spec, { ...files, manifest }, type, options))
  }

  /** The instances and workers that have writable files of their own. */
  runningServices(): [ServiceProcess, FnSpec][] {
    return this.records.running()
  }

  async #withServices<T>(start: (services: Services) => Promise<T>): Promise<T> {
    const { Services } = await import('../service/services.ts')
    const { bundles, onOverlayRefused } = this.#options
    try {
      if (this.#closing !== undefined) throw new FndError('shutting-down')
      this.#services ??= new Services({
        runDir: this.#runDir,
        sandbox: this.#host.sandbox,
        hostNode: this.hostNode,
        requestHeadBytesMax: this.#options.requestHeadBytesMax,
        records: this.records,
        onOverlayRefused: detail => onOverlayRefused?.(detail),
        copier: {
          copy: (image, target) => bundles.copy(image.slice(scheme.length), target),
          isIntact: (image, ...copy) =>
            bundles.isCopyIntact?.(image.slice(scheme.length), ...copy) ?? true,
        },
        spawn: spec => this.#spawnInCgroup(spec),
      })
      return await start(this.#services)
    } catch (cause) {
      throw startFailure(cause)
    }
  }

  isolation(spec?: FnSpec): Isolation {
    const { sandbox, cgroups, limits, pids } = this.#host
    const pidsMax = pidsLimitOn(pids, spec).max
    return isolationOf({
      level: sandbox.level,
      hasMemoryGroup: cgroups?.hasMemory === true,
      hasSeccomp: existsSync('/proc/sys/kernel/seccomp/actions_avail'),
      hasPidsGroup: cgroups?.hasPids === true,
      cpu: cgroups?.cpu ?? { refusal: this.#refusals.cgroups },
      milliCpus: spec?.milliCpus,
      limits: { ...limits, pidsMax, openFilesMax: openFilesMaxOn(this.#host, spec) },
      refusals: this.#refusals,
      network: spec?.network ?? 'host',
    })
  }

  isolationHint(): string {
    return this.#isolationHint
  }

  /** The owner of a volume's files at level `namespaces`. */
  volumeUid(name: string): number {
    return this.#host.uids.ofVolume(name)
  }

  /** Running runtimes that wait for a function, and the memory they hold. */
  spares(): { readonly count: number; readonly memoryBytes: number } {
    return { count: this.#spares.count, memoryBytes: this.#spares.memoryBytes() }
  }

  [Symbol.asyncDispose](): Promise<void> {
    this.#closing ??= this.#close()
    return this.#closing
  }

  async #close(): Promise<void> {
    await this.#spares.close()
    await Promise.allSettled(this.#pending)
    await Promise.all([...this.#processes].map(sandboxed => sandboxed.stop(0)))
    this.records[Symbol.dispose]()
    await this.#services?.close()
    this.#watch?.[Symbol.dispose]()
    this.#host.pidsWatches[Symbol.dispose]()
    this.#host.sandbox.close()
    await this.#host.cgroups?.remove()
    removeTree(this.#host.socketsDir)
    removeTree(this.#runDir)
  }

  #bundleOf(spec: FnSpec): RunnableBundle {
    assert(this.takes(spec.image), 'the driver supports the image')
    const bundle = this.#options.bundles.get(spec.image.slice(scheme.length))
    if (bundle === undefined) throw new FndError('bundle-not-found', { detail: spec.image })
    return bundle
  }

  async #canRunNode(path: string): Promise<boolean> {
    const fault = await probeInSandbox(path, this.#host.sandbox, spec => this.#spawnInCgroup(spec))
    if (fault !== undefined && fault !== this.#nodeFault && this.#closing === undefined)
      this.#options.onNodeUnusable?.(`${path}: ${fault}`)
    this.#nodeFault = fault
    return fault === undefined
  }

  async #prepareNode(spec: FnSpec, manifest: FunctionBundle['manifest']): Promise<NodeLaunch> {
    const launch = await this.#nodeLauncher.prepare(spec, manifest).catch(cause => {
      throw startFailure(cause)
    })
    if (this.#closing !== undefined) throw new FndError('shutting-down')
    return launch
  }

  async #startProcess(
    spec: StartSpec,
    bundle: FunctionBundle,
    id: string,
  ): Promise<SandboxedProcess> {
    checkEnv({ ...bundle.manifest.env, ...spec.env })
    let sandboxed: SandboxedProcess | undefined
    try {
      const root = this.#isNamespaced ? '/fn' : bundle.dir
      sandboxed =
        bundle.manifest.kind === 'program'
          ? await this.#spawnInCgroup(this.#programSpec(spec, bundle, root))
          : this.#startModule(spec, bundle)
      sandboxed.child.deliverTo((stream, chunk) => this.#options.output.output(id, stream, chunk))
      return sandboxed
    } catch (cause) {
      await sandboxed?.stop(0)
      throw startFailure(cause)
    }
  }

  async #startWritable(spec: StartSpec, bundle: FunctionBundle, id: string): Promise<HostProcess> {
    const isProgram = bundle.manifest.kind === 'program'
    checkEnv({ ...bundle.manifest.env, ...spec.env })
    const started = await this.#withServices(all =>
      all.run(spec, bundle, { id }, ({ root, home, tmp }) =>
        isProgram
          ? this.#programSpec(spec, bundle, root, { HOME: home, TMPDIR: tmp })
          : this.#specs.moduleSpec(spec, bundle, root),
      ),
    )
    if (!isProgram) this.#sendJob(started.sandboxed, spec, bundle, started.workspace.root)
    return started
  }

  #startModule(spec: StartSpec, bundle: FunctionBundle): SandboxedProcess {
    // The runtime reads its compiler options only at startup, so a spare cannot use a tsconfig.
    const { tsconfig } = bundle.manifest
    const atStart = startEnvOf(bundle.manifest, this.#specs.moduleEnv(spec, bundle))
    const needsOwnStart = (bundle.onNode ?? tsconfig ?? atStart) !== undefined
    const canUseSpare = !needsOwnStart && fitsSpare(this.#host, spec)
    const spare = canUseSpare ? this.#claimSpare(spec, bundle.dir) : undefined
    const dir = this.#isNamespaced ? '/fn' : bundle.dir
    const sandboxed =
      spare ?? this.#spawn({ ...this.#specs.moduleSpec(spec, bundle, dir), name: this.#newName() })
    this.#sendJob(sandboxed, spec, bundle, dir)
    return sandboxed
  }

  #sendJob(sandboxed: SandboxedProcess, spec: FnSpec, bundle: FunctionBundle, dir: string): void {
    const job: RuntimeJob = {
      env: { ...this.#specs.moduleEnv(spec, bundle), FN_LISTENER: sandboxed.listener },
      cwd: dir,
      manifest: bundle.manifest,
      timeoutMs: spec.timeoutMs,
      hasTickets: sandboxed.tickets !== undefined,
    }
    void sandboxed.sendJob(`${JSON.stringify(job)}\n`)
  }

  /** Claims a spare and attaches the bundle. Undefined if there is none, or it just exited. */
  #claimSpare(spec: StartSpec, fnDir: string): SandboxedProcess | undefined {
    const spare = this.#spares.claim(spec.memoryMb)
    if (spare === undefined) return undefined
    try {
      spare.limitMemory(spec.memoryMb * mebibyte)
      this.#watch?.wake()
      spare.attach(fnDir, spec)
      spare.assignTo(spec)
      return spare
    } catch (cause) {
      void spare.stop(0)
      if (!isSystemError(cause)) throw cause
      return undefined
    }
  }

  async #spawnInCgroup(spec: Omit<ProcessSpec, 'name'>): Promise<SandboxedProcess> {
    checkEnv(spec.env)
    if (this.#closing !== undefined) throw new FndError('shutting-down')
    const name = this.#newName()
    const { cgroups, pids } = this.#host
    const creating = cgroups?.create(name, pidsLimitOn(pids, spec.owner).max, spec.owner?.appId)
    this.#pending.add(creating)
    let cgroup: Cgroup | undefined
    try {
      cgroup = await creating
    } finally {
      this.#pending.delete(creating)
    }
    return this.#spawn({ ...spec, name }, cgroup)
  }

  #programSpec(spec: StartSpec, { dir, manifest }: FunctionBundle, root: string, env?: Env) {
    return programSpecOf(spec, { dir, root, entry: manifest.entry }, this.#host.sandbox, env)
  }

  #newName(): string {
    this.#processCount += 1
    return `i${this.#processCount}`
  }

  #spawn(spec: ProcessSpec, cgroup?: Cgroup): SandboxedProcess {
    const sandboxed = new SandboxedProcess(this.#host, spec, cgroup)
    this.#processes.add(sandboxed)
    this.#watch?.wake()
    void sandboxed.released.then(() => this.#processes.delete(sandboxed))
    return sandboxed
  }

  get #isNamespaced(): boolean {
    return this.#host.sandbox.level === 'namespaces'
  }
}
