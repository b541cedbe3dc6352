/** The commands and environments of the processes that run JavaScript functions. */

import { join } from 'node:path'
import { mebibyte } from '../../../base/parse/size.ts'
import type { Manifest } from '../../../model/manifests/manifest.ts'
import { fixesPreloadName, preloadFlag } from '../../../runtime/fixes/names.ts'
import type { FnSpec, StartSpec } from '../../driver.ts'
import { bunHeapEnv } from '../languages/heaps.ts'
import type { NodeLaunch } from '../on-node.ts'
import type { Sandbox } from '../sandbox.ts'
import {
  baseEnv,
  type Env,
  headSizeFlag,
  moduleEnv,
  runtimeEnv,
  startEnvOf,
} from './environment.ts'
import type { ProcessSpec } from './process-spec.ts'

export interface ModuleBundle {
  readonly dir: string
  readonly manifest: Omit<Manifest, 'version'>
  /** Set if the module runs on the host's Node. */
  readonly onNode?: NodeLaunch | undefined
}

interface RuntimeOptions extends Partial<Pick<ProcessSpec, 'concurrency' | 'owner'>> {
  readonly flags?: readonly string[]
  readonly env?: Env | undefined
}

export class RuntimeSpecs {
  readonly #sandbox: Sandbox
  readonly #headBytesMax: number

  constructor(sandbox: Sandbox, requestHeadBytesMax: number) {
    this.#sandbox = sandbox
    this.#headBytesMax = requestHeadBytesMax
  }

  moduleEnv(spec: FnSpec, { manifest, onNode }: ModuleBundle): Env {
    if (onNode !== undefined) return onNode.env
    const path = `${baseEnv.PATH}:${this.#sandbox.binDir}`
    return { ...moduleEnv, PATH: path, ...manifest.env, ...spec.env }
  }

  moduleSpec(spec: StartSpec, bundle: ModuleBundle, root: string): Omit<ProcessSpec, 'name'> {
    const { tsconfig } = bundle.manifest
    const atStart = startEnvOf(bundle.manifest, this.moduleEnv(spec, bundle))
    const embedded = this.runtimeSpec(bundle.dir, spec.network, spec.memoryMb * mebibyte, {
      flags: tsconfig === undefined ? [] : [`--tsconfig-override=${join(root, tsconfig)}`],
      env: { ...bunHeapEnv(spec.memoryMb), ...atStart },
      concurrency: spec.concurrency,
      owner: spec,
    })
    return { ...embedded, ...bundle.onNode?.commandIn(root), tools: bundle.onNode?.tools }
  }

  runtimeSpec(
    fnDir: string | undefined,
    network: 'host' | 'none',
    memoryBytesMax: number | undefined,
    { flags = [], env, concurrency, owner }: RuntimeOptions = {},
  ): Omit<ProcessSpec, 'name'> {
    const { fndPath, runtimePath, binDir } = this.#sandbox
    // A variable, unlike a flag, also reaches the children of `Bun.spawn`.
    const BUN_OPTIONS = `${preloadFlag(join(binDir, fixesPreloadName))} ${env?.BUN_OPTIONS ?? ''}`
    return {
      path: fndPath,
      // Code runs as it was deployed: Bun would fetch what an import does not find.
      argv: ['fnd', '--no-install', headSizeFlag(this.#headBytesMax), ...flags, runtimePath],
      env: { ...baseEnv, ...runtimeEnv, ...env, BUN_BE_BUN: '1', BUN_OPTIONS },
      cwd: '/',
      fnDir,
      network,
      memoryBytesMax,
      owner,
      concurrency,
      hasStdin: true,
    }
  }
}
