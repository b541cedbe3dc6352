/** Prepares the processes of functions that run on the host's Node. */
import { existsSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { FndError } from '../../base/errors.ts'
import { isSystemError } from '../../linux/errors.ts'
import type { Manifest } from '../../model/manifests/manifest.ts'
import { nodeFileNames } from '../../runtime/on-node/file-names.ts'
import type { FnSpec } from '../driver.ts'
import type { HostNode } from '../host/host-node.ts'
import { withHeapSizes } from './languages/heaps.ts'
import { writeNodeFiles } from './run-files.ts'
import { type Sandbox, sandboxNodeDir } from './sandbox.ts'
import type { SandboxedProcess } from './sandboxed-process.ts'
import { baseEnv, type Env, headSizeFlag, programEnv, startEnvOf } from './specs/environment.ts'
import type { ProcessSpec } from './specs/process-spec.ts'

/** Where an instance finds the host's Node. */
export interface VisibleNode {
  readonly path: string
  /** Host paths by their path in the sandbox, unless Node is in one of the system's directories. */
  readonly tools: Readonly<Record<string, string>>
}

export function visibleNodeOf(hostPath: string, { level }: Pick<Sandbox, 'level'>): VisibleNode {
  if (level === 'process' || /^\/(?:usr|bin|nix)\//.test(hostPath))
    return { path: hostPath, tools: {} }
  const path = `${sandboxNodeDir}/bin/node`
  // Some builds load their libraries from the `lib` directory beside `bin`.
  const lib = join(hostPath, '../../lib')
  const hasLib = existsSync(join(lib, 'node_modules'))
  return { path, tools: { [path]: hostPath, ...(hasLib && { [`${sandboxNodeDir}/lib`]: lib }) } }
}

const probeMsMax = 10_000

/**
 * Starts a Node that is outside the system's directories once in the sandbox, which may hide its
 * libraries or deny its file. Returns why it does not run there; undefined if it does.
 */
export async function probeInSandbox(
  hostPath: string,
  sandbox: Pick<Sandbox, 'level'>,
  spawn: (spec: Omit<ProcessSpec, 'name'>) => Promise<SandboxedProcess>,
): Promise<string | undefined> {
  const { path, tools } = visibleNodeOf(hostPath, sandbox)
  if (path === hostPath) return undefined
  try {
    const probe = await spawn({
      path,
      argv: [path, '--version'],
      env: baseEnv,
      cwd: '/',
      tools,
      fnDir: undefined,
      network: 'none',
      memoryBytesMax: undefined,
      owner: undefined,
      hasStdin: false,
    })
    const timer = setTimeout(() => probe.kill(), probeMsMax)
    const { code } = await probe.child.exited
    clearTimeout(timer)
    await probe.stop(0)
    return code === 0 ? undefined : probe.child.tail || 'it has failed without output'
  } catch (error) {
    if (error instanceof FndError || isSystemError(error)) return error.message
    throw error
  }
}

/** What replaces the embedded runtime in the start of a module. */
export interface NodeLaunch extends Pick<VisibleNode, 'tools'> {
  readonly version: string
  /** The function's environment. */
  readonly env: Env
  /** `root` is the bundle's directory as the process sees it. */
  commandIn(root: string): Pick<ProcessSpec, 'path' | 'argv' | 'env' | 'cwd'>
}

export interface NodeLauncherDeps {
  readonly hostNode: HostNode
  readonly sandbox: Sandbox
  readonly runDir: string
  readonly requestHeadBytesMax: number
}

export class NodeLauncher {
  readonly #deps: NodeLauncherDeps
  #hasFiles = false

  constructor(deps: NodeLauncherDeps) {
    this.#deps = deps
  }

  /** Rejects with `FndError` if this host has no fitting Node, or with a system error. */
  async prepare(spec: FnSpec, manifest: Omit<Manifest, 'version'>): Promise<NodeLaunch> {
    const { hostNode, sandbox, runDir, requestHeadBytesMax } = this.#deps
    const install = await hostNode.require(spec.nodeRange)
    const { path, tools } = visibleNodeOf(install.path, sandbox)
    if (!this.#hasFiles) {
      const { nodeSources } = await import('../../runtime/on-node/source.ts')
      const sources = await nodeSources()
      // Another start may have written them meanwhile, and its process may be reading them.
      if (!this.#hasFiles) writeNodeFiles(runDir, sources)
      this.#hasFiles = true
    }
    const defaults = {
      ...programEnv,
      NODE_ENV: 'production',
      PATH: `${dirname(path)}:${baseEnv.PATH}:${sandbox.binDir}`,
    }
    const env = withHeapSizes({ ...defaults, ...manifest.env, ...spec.env }, spec.memoryMb)
    const loader = pathToFileURL(join(sandbox.binDir, nodeFileNames.loader))
    loader.searchParams.set('fnd', sandbox.fndPath)
    if (manifest.node?.commonJs) loader.searchParams.set('commonJs', '1')
    if (manifest.platform === 'cloudflare') loader.searchParams.set('worker', '1')
    for (const file of manifest.wasmInstances ?? []) loader.searchParams.append('instance', file)
    const argv = [
      path,
      headSizeFlag(requestHeadBytesMax),
      ...(manifest.node?.needsLoader ? [`--import=${loader.href}`] : []),
      join(sandbox.binDir, nodeFileNames.runtime),
    ]
    // Node reads many variables only at its start, and NODE_OPTIONS may name the project's files.
    const atStart = startEnvOf({ nativeEnv: true }, env) ?? {}
    return {
      version: install.version,
      env,
      tools,
      commandIn: root => ({ path, argv, env: atStart, cwd: join(root, manifest.cwd ?? '') }),
    }
  }
}
