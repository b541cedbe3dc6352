/**
 * Runs the commands of web services. The process driver loads this when it first needs it.
 *
 * Each process gets a workspace of its own, which is an overlay of the deployed files or else a
 * copy, and runs its command there in a shell. The `web` process also gets a `PORT`, and becomes an
 * instance of the pool once it serves HTTP. Workers, release commands and `fnd exec` start in the
 * same way, but their callers keep track of them.
 */

import { dirname, join } from 'node:path'
import { FndError } from '../../base/errors.ts'
import { mebibyte } from '../../base/parse/size.ts'
import { isSystemError } from '../../linux/errors.ts'
import type { ServiceManifest } from '../../model/manifests/service.ts'
import { functionSettings } from '../../model/settings/function-settings.ts'
import { defaultsOf } from '../../model/settings/setting.ts'
import type { Instance, StartSpec } from '../driver.ts'
import type { VolumeMount } from '../files/volume.ts'
import type { HostNode } from '../host/host-node.ts'
import { fileUseOfService } from '../instances/open-files.ts'
import { asServiceError } from '../instances/service-error.ts'
import { failureGraceMsOf } from '../instances/stops.ts'
import { policyOf } from '../policy.ts'
import { withHeapSizes } from '../process/languages/heaps.ts'
import { phpEnv } from '../process/languages/php.ts'
import { unbufferedEnv } from '../process/languages/unbuffered.ts'
import { type VisibleNode, visibleNodeOf } from '../process/on-node.ts'
import type { Sandbox } from '../process/sandbox.ts'
import type { SandboxedProcess } from '../process/sandboxed-process.ts'
import { freePort } from '../process/sockets/binds.ts'
import { type Env, headSizeFlag, runtimeHeadBytes } from '../process/specs/environment.ts'
import type { ProcessSpec } from '../process/specs/process-spec.ts'
import { startInstance } from '../readiness/instance.ts'
import { type WebOptions, webOptionsOf } from '../readiness/web.ts'
import { backgroundWaits } from './background.ts'
import { BoundEndpoint } from './bound-endpoint.ts'
import { sandboxCommandsDir, serviceEnv, shellPath, withConfig, writeCommands } from './commands.ts'
import type { Copier } from './copies.ts'
import { noteMovedPorts } from './moved-ports.ts'
import type { ServiceRecords } from './records.ts'
import type { CommandOptions } from './running.ts'
import { ServiceProcess, type ServiceProcessOptions } from './service-process.ts'
import { ownCacheName, sandboxCacheDir, TranspilerCaches } from './transpiler-caches.ts'
import {
  type Workspace,
  type WorkspaceKind,
  type WorkspaceRequest,
  Workspaces,
} from './workspace.ts'

export interface ServicesDeps {
  readonly runDir: string
  readonly sandbox: Sandbox
  readonly hostNode: HostNode
  readonly records: ServiceRecords
  readonly requestHeadBytesMax?: number | undefined
  readonly onOverlayRefused: (detail: string) => void
  readonly copier: Copier
  readonly spawn: (spec: Omit<ProcessSpec, 'name'>) => Promise<SandboxedProcess>
}

interface StartOptions extends CommandOptions, Pick<ProcessSpec, 'freePort'> {
  /** Whether the process writes a transpiler cache, unless an earlier instance has left one. */
  readonly fillsCache?: boolean
}

interface RunOptions extends CommandOptions {
  readonly tools?: WorkspaceRequest['tools']
  readonly hasLastScan?: boolean
  readonly cwd?: string | undefined
}

interface BundleFiles {
  readonly dir: string
  readonly base?: string | undefined
}

interface Spawned {
  readonly sandboxed: SandboxedProcess
  readonly workspace: Workspace
}

type ServiceBundle = BundleFiles & { readonly manifest: ServiceManifest }

export type HostProcess = ServiceProcess<SandboxedProcess, Workspace>

/**
 * Runs `$0`, and kills its process group when descriptor 3 ends. Without a pid namespace, the
 * kernel would kill only the shell if fnd crashed.
 */
const withLifeline = `(read _ <&3; kill -9 0) >/dev/null 2>&1 & exec ${shellPath} -c "$0" "$@" 3<&-`
const defaults = defaultsOf(functionSettings.service)

export class Services {
  readonly #deps: ServicesDeps
  readonly #isNamespaced: boolean
  readonly #commandsDir: string
  readonly #workspaces: Workspaces
  readonly #caches: TranspilerCaches
  #hasReportedRefusal = false

  constructor(deps: ServicesDeps) {
    const { runDir, sandbox, copier } = deps
    this.#deps = deps
    this.#isNamespaced = sandbox.level === 'namespaces'
    this.#commandsDir = this.#isNamespaced ? sandboxCommandsDir : join(runDir, 'commands')
    writeCommands(join(runDir, 'commands'), this.#commandsDir, sandbox.fndPath)
    this.#workspaces = new Workspaces(join(runDir, 'work'), this.#isNamespaced, copier)
    this.#caches = new TranspilerCaches(join(runDir, 'transpiled'))
  }

  /** Rejects with `FndError` or a system error. */
  async startWeb(
    spec: StartSpec,
    bundle: ServiceBundle,
    id: string,
    signal: AbortSignal,
  ): Promise<Instance> {
    if (spec.network === 'none') {
      throw new FndError('init-failed', { detail: 'a web service needs --network host' })
    }
    // A port in the config is remapped like any fixed one, so instances do not collide.
    const fixed = Number(spec.env.PORT ?? bundle.manifest.env?.PORT)
    const port = fixed || freePort()
    const options = { id, env: { PORT: String(port) }, freePort: fixed ? undefined : port }
    // The cache would take up too much of a small `--disk`.
    const hasSpace = (spec.service?.diskMb ?? defaults.diskMb) >= defaults.diskMb
    const isTrial = spec.purpose === 'trial'
    const fillsCache = hasSpace && !isTrial
    const process = await this.start(spec, bundle, 'web', { ...options, fillsCache })
    try {
      const instance = await this.serve(process, spec, { id, port, signal })
      if (isTrial) await this.#deps.records.searchTrial(spec, process)
      const tmp = fillsCache ? process.workspace.tmpOnHost() : undefined
      if (tmp !== undefined) await this.#caches.collect(spec.key, tmp)
      return instance
    } catch (cause) {
      await process.stop(failureGraceMsOf(spec, spec.purpose))
      throw cause
    }
  }

  /** Waits until the process serves HTTP. Rejects with `FndError`; the caller must then stop it. */
  async serve(
    process: HostProcess,
    spec: StartSpec,
    { port, ...options }: Pick<WebOptions, 'id' | 'signal'> & { readonly port: number },
  ): Promise<Instance> {
    const history = this.#deps.records.startHistoryOf(spec)
    const endpoint = new BoundEndpoint(process.sandboxed, port, history)
    const all = { ...webOptionsOf(spec), ...options, port, endpoint, history }
    const instance = await startInstance(process, spec, all)
    const served = [port, history.port, ...(spec.service?.tcpPorts ?? [])]
    if (spec.isService) noteMovedPorts(process.sandboxed.binds, served, text => process.note(text))
    if (!process.workspace.isOverlay) this.#workspaces.prepareCopy(spec.image)
    return instance
  }

  /** Starts the command of a process type. Rejects with `FndError` or a system error. */
  async start(
    spec: StartSpec,
    bundle: ServiceBundle,
    type: string,
    { env, freePort, fillsCache = false, ...options }: StartOptions,
  ): Promise<HostProcess> {
    const { manifest } = bundle
    const { sandbox, runDir } = this.#deps
    const [commandsDir, memoryMb] = [this.#commandsDir, spec.heapMb ?? spec.memoryMb]
    const command = Object.hasOwn(manifest.processes, type) ? manifest.processes[type] : undefined
    if (command === undefined) {
      const detail = `${spec.appName}/${spec.fnName} has no ${type} process`
      throw new FndError('init-failed', { detail })
    }
    const node = spec.service?.runtime === 'node' ? await this.#findNode(manifest) : undefined
    const nodeDir = node && dirname(node.path)
    const cache = spec.purpose === 'trial' ? undefined : this.#caches.find(spec.key)
    const sharedCacheDir = cache !== undefined && this.#isNamespaced ? sandboxCacheDir : cache
    const stdio = options.oneOff?.stdio
    const tools = {
      [sandboxCommandsDir]: join(runDir, 'commands'),
      ...(cache !== undefined && { [sandboxCacheDir]: cache }),
      ...node?.tools,
      // `ttyname` looks for the terminal in /dev.
      ...(stdio?.terminalPath !== undefined && { '/dev/console': stdio.terminalPath }),
    }
    const runOptions = {
      ...options,
      ...(env && { env }),
      tools,
      cwd: manifest.cwd,
      hasLastScan: type !== 'web',
    }
    const started = await this.run(spec, bundle, runOptions, workspace => {
      const cwd = join(workspace.root, manifest.cwd ?? '')
      const cacheDir =
        sharedCacheDir ?? (fillsCache ? join(workspace.tmp, ownCacheName) : undefined)
      const own = serviceEnv({ workspace, cwd, commandsDir, nodeDir, cacheDir, memoryMb })
      const all = {
        ...own,
        ...unbufferedEnv(sandbox.rubyPath),
        ...phpEnv(sandbox.binDir),
        ...withConfig(manifest.env, spec.env),
      }
      return {
        path: shellPath,
        argv: this.#argvOf(command, spec),
        hasLifeline: !this.#isNamespaced,
        stdio,
        env: withHeapSizes(this.#withHeadSize({ ...all, ...env }, node !== undefined), memoryMb),
        cwd,
        fnDir: undefined,
        network: spec.network,
        memoryBytesMax: spec.memoryMb * mebibyte,
        // The one-off command of a function has the limits of a service too.
        owner: { ...spec, isService: true },
        ...fileUseOfService(spec),
        hasStdin: false,
        isShell: true,
        oomScore: policyOf(spec, spec.purpose).oomScore,
        mayListen: spec.network === 'host',
        freePort,
      }
    })
    if (type !== 'web' && options.oneOff === undefined)
      noteMovedPorts(started.sandboxed.binds, [], text => started.note(text))
    return started
  }

  /** Starts a process in a workspace of its own. Rejects with `FndError` or a system error. */
  async run(
    spec: StartSpec,
    { dir, base }: BundleFiles,
    { cwd, tools = {}, hasLastScan = false, ...options }: RunOptions,
    specOf: (workspace: Workspace) => Omit<ProcessSpec, 'name'>,
  ): Promise<HostProcess> {
    const { diskMb } = { ...defaults, ...spec.service }
    const layers = base === undefined ? [dir] : [dir, base]
    const request = {
      image: spec.image,
      layers,
      bytesMax: diskMb * mebibyte,
      sharedBytesMax: spec.memoryMb * mebibyte,
      tools,
    }
    const { sandboxed, workspace } = await this.#spawn(request, specOf, spec.mount)
    try {
      spec.onSpawn?.(sandboxed)
      const own = { cwd, isDiskPolled: !this.#isNamespaced || !workspace.isOverlay, hasLastScan }
      const { records } = this.#deps
      const onDatabase: ServiceProcessOptions['onDatabase'] = dirs => {
        const fd = workspace.scratchFd?.()
        const scratch = fd === undefined ? undefined : { pid: sandboxed.child.pid, fd }
        return records.keepThroughCrash?.({ ...spec, dirs, cwd }, scratch)
      }
      return records.follow(
        spec,
        options,
        common => new ServiceProcess(sandboxed, workspace, { ...common, ...own, onDatabase }),
      )
    } catch (cause) {
      await sandboxed.stop(0)
      workspace.remove()
      throw cause
    }
  }

  close(): Promise<void> {
    return this.#workspaces.close()
  }

  #argvOf(command: string, { purpose }: StartSpec): string[] {
    const shell = [shellPath, '-c', ...(this.#isNamespaced ? [] : [withLifeline])]
    if (purpose !== 'schedule') return [...shell, command]
    const script = backgroundWaits[this.#isNamespaced ? 'namespace' : 'host']
    return [...shell, script, shellPath, shellPath, '-c', command]
  }

  /** The service's own options come last, so they take precedence. */
  #withHeadSize(env: Env, isOnNode: boolean): Env {
    const { requestHeadBytesMax = 0 } = this.#deps
    if (requestHeadBytesMax <= runtimeHeadBytes) return env
    const name = isOnNode ? 'NODE_OPTIONS' : 'BUN_OPTIONS'
    return { ...env, [name]: `${headSizeFlag(requestHeadBytesMax)} ${env[name] ?? ''}`.trim() }
  }

  async #findNode({ engines }: ServiceManifest): Promise<VisibleNode> {
    const { hostNode, sandbox } = this.#deps
    const { path } = await hostNode.require(engines?.node).catch(error => {
      throw error instanceof FndError ? asServiceError(error) : error
    })
    return visibleNodeOf(path, sandbox)
  }

  /**
   * Every start tries an overlay first. An error code does not tell a host that allows none from a
   * passing fault, and a refused attempt costs little beside the copy that follows it.
   */
  async #spawn(
    request: WorkspaceRequest,
    specOf: (workspace: Workspace) => Omit<ProcessSpec, 'name'>,
    mount: VolumeMount | undefined,
  ): Promise<Spawned> {
    const spawnIn = async (kind: WorkspaceKind): Promise<Spawned | Error> => {
      const workspace = await this.#workspaces.create({ ...request, volumes: mount?.dirs }, kind)
      try {
        const spec = { ...specOf(workspace), fnDir: undefined, mounts: workspace.mounts }
        const spawn = () => this.#deps.spawn({ ...spec, sharedUid: mount?.uid })
        return { sandboxed: await (mount?.start(spawn) ?? spawn()), workspace }
      } catch (cause) {
        workspace.remove()
        if (mayBeRefusedMount(cause)) return cause
        throw cause
      }
    }
    const inOverlay = await spawnIn('overlay')
    if (!(inOverlay instanceof Error)) return inOverlay
    const inCopy = await spawnIn('copy')
    if (inCopy instanceof Error) {
      if (mount === undefined) throw inCopy
      const detail = `its volume cannot be mounted (${inCopy.message}); try a relative path`
      throw new FndError('init-failed', { detail, cause: inCopy })
    }
    if (!this.#hasReportedRefusal) this.#deps.onOverlayRefused(inOverlay.message)
    this.#hasReportedRefusal = true
    return inCopy
  }
}

function mayBeRefusedMount(cause: unknown): cause is Error {
  return isSystemError(cause) && !/^(?:execve|chdir)|EAGAIN|ENOMEM|E[MN]FILE/.test(cause.message)
}
