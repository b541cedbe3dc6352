/** Reads the Compose files that a command names. */
import { resolve } from 'node:path'
import { CliError } from '../../base/cli-error.ts'
import type { DeployOptions } from '../deploy/types.ts'
import type { Session } from '../session.ts'
import { type Disk, localDisk } from './disk.ts'
import { readStack, type Stack } from './spec/stack.ts'

export interface ComposeFlags {
  readonly profile?: readonly string[]
}

type ReadOptions = ComposeFlags & Pick<DeployOptions, 'app' | 'envFile'>

export function stackOf(
  { host }: Session,
  paths: readonly string[],
  { app, profile, envFile }: ReadOptions,
  disk: Disk = localDisk(),
): Stack {
  const { env } = host
  return readStack({
    paths,
    disk,
    env,
    envFiles: envFile?.texts,
    profiles: profile,
    app,
  })
}

/** The app of files that are not valid YAML, from their `name` lines and the usual defaults. */
export function findStackName(
  session: Session,
  paths: readonly string[],
  options: ReadOptions,
): string | undefined {
  const disk = localDisk()
  const files = paths.map(path => resolve(disk.cwd, path))
  const read = (path: string): Uint8Array => {
    if (!files.includes(path)) return disk.read(path)
    const [line = 'services: {}'] = /^name:.*/m.exec(Buffer.from(disk.read(path)).toString()) ?? []
    return Buffer.from(line)
  }
  try {
    return stackOf(session, paths, options, { ...disk, read }).name
  } catch (error) {
    if (error instanceof CliError) return undefined
    throw error
  }
}
