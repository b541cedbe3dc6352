/** Reads the Compose files that a command names. */
import type { DeployOptions } from '../deploy/types.ts'
import type { Session } from '../session.ts'
import { localDisk } from './disk.ts'
import { readStack, type Stack } from './spec/stack.ts'

export interface ComposeFlags {
  readonly profile?: readonly string[]
}

export function stackOf(
  { host }: Session,
  paths: readonly string[],
  { app, profile, envFile }: ComposeFlags & Pick<DeployOptions, 'app' | 'envFile'>,
): Stack {
  const { env } = host
  return readStack({
    paths,
    disk: localDisk(),
    env,
    envFiles: envFile?.texts,
    profiles: profile,
    app,
  })
}
