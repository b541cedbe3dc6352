/** Says how a function that is an executable starts. Pure. */
import { join } from 'node:path'
import type { StartSpec } from '../../driver.ts'
import { withHeapSizes } from '../languages/heaps.ts'
import { phpEnv } from '../languages/php.ts'
import { unbufferedEnv } from '../languages/unbuffered.ts'
import type { Sandbox } from '../sandbox.ts'
import { type Env, programEnv } from './environment.ts'
import type { ProcessSpec } from './process-spec.ts'

export interface ProgramFiles {
  /** The bundle's directory on the host, and as the process sees it. */
  readonly dir: string
  readonly root: string
  readonly entry: string
}

/** Python's caches would count as damage where the bundle is not mounted read-only. */
const noBytecode = { PYTHONDONTWRITEBYTECODE: '1' }

export function programSpecOf(
  spec: StartSpec,
  { dir, root, entry }: ProgramFiles,
  sandbox: Pick<Sandbox, 'rubyPath' | 'binDir'>,
  env?: Env,
): Omit<ProcessSpec, 'name'> {
  const path = join(root, entry)
  const all = {
    ...programEnv,
    ...noBytecode,
    ...env,
    ...unbufferedEnv(sandbox.rubyPath),
    ...phpEnv(sandbox.binDir),
    ...spec.env,
  }
  return {
    path,
    argv: [path],
    env: withHeapSizes(all, spec.memoryMb),
    cwd: root,
    fnDir: dir,
    network: spec.network,
    memoryBytesMax: spec.memoryMb * 2 ** 20,
    owner: spec,
    concurrency: spec.concurrency,
    hasStdin: false,
    mayListen: spec.network === 'host',
  }
}
