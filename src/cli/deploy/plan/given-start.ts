/**
 * Remembers `--start` for later deploys. The command itself is read from the current version, so it
 * follows a rollback. An annotation has only the hashes of the commands that came from the flag.
 */
import { resolve } from 'node:path'
import { shellWord } from '../../../base/shell-word.ts'
import { asksForFunction } from '../../../bundler/service/mode.ts'
import { statOf } from '../../../bundler/trace/references.ts'
import { commandsSetting } from '../../../model/images/service.ts'
import type { WireFn } from '../../../wire/objects.ts'
import type { FndClient } from '../../client.ts'
import type { Existing } from '../../objects.ts'
import { printable } from '../../output/terminal-text.ts'
import type { Session } from '../../session.ts'
import { storedBuildOf } from '../build/dockerfile.ts'
import type { DeployOptions } from '../types.ts'

const givenStartsKey = 'fnd-deploy/start'
/** More than the versions that a function keeps. */
const hashesMax = 20

export interface StartSource {
  readonly existing: Existing
  /** The file or directory that is deployed; undefined for a ready image. */
  readonly path: string | undefined
  /** A project file names the Dockerfile. */
  readonly hasDockerfile?: boolean
  /** A project file says how the code starts. */
  readonly isDeclared?: boolean
  /** Begins each note. */
  readonly label?: string
}

export interface RecalledStart<Options> {
  /** The options of the deploy, as if it had repeated the flag. */
  readonly options: Options
  readonly annotations: Readonly<Record<string, string>>
}

export async function recallStart<Options extends DeployOptions>(
  { client, terminal }: Session,
  source: StartSource,
  flags: Options,
): Promise<RecalledStart<Options>> {
  const { fn } = source.existing
  const hashes = String(fn?.annotations?.[givenStartsKey] ?? '')
    .split(',')
    .filter(Boolean)
  if (flags.start) {
    const own = hashOf(flags.start)
    const all = [own, ...hashes.filter(hash => hash !== own)].slice(0, hashesMax)
    return { options: flags, annotations: { [givenStartsKey]: all.join() } }
  }
  if (fn === undefined || hashes.length === 0) return { options: flags, annotations: {} }
  const kept = keptOptionsOf(fn, source, flags)
  if (kept === undefined) {
    const { start: _, ...others } = flags
    return { options: others as Options, annotations: { [givenStartsKey]: '' } }
  }
  const start = await fetchStartCommand(client, fn)
  if (start === undefined || !hashes.includes(hashOf(start)))
    return { options: flags, annotations: {} }
  const note = `keeping --start ${shellWord(start)} of an earlier deploy; to forget it, pass --start ''`
  terminal.note(printable(`${source.label ?? ''}${note}`))
  return { options: { ...flags, ...kept, start }, annotations: {} }
}

/** Undefined if the deploy asks for something else, or brings another kind of code. */
function keptOptionsOf(
  fn: WireFn,
  { existing, path, hasDockerfile, isDeclared }: StartSource,
  flags: DeployOptions,
): Pick<DeployOptions, 'dockerfile'> | undefined {
  const isOverridden = flags.start === '' || flags.prune || isDeclared
  if (isOverridden || flags.mode === 'static' || asksForFunction(flags)) return undefined
  const isImage = path === undefined || hasDockerfile || flags.dockerfile !== undefined
  const wasImage = !fn.image.startsWith('bundle:')
  if (isImage) return wasImage ? {} : undefined
  if (!statOf(path)?.isDirectory()) return undefined
  if (!wasImage) return {}
  // With a start command, a Dockerfile is built only if it is named.
  const dockerfile = storedBuildOf(existing).last?.file
  return dockerfile && statOf(resolve(path, dockerfile))?.isFile() ? { dockerfile } : undefined
}

async function fetchStartCommand(client: FndClient, fn: WireFn): Promise<string | undefined> {
  const hash = /^bundle:(.*)/.exec(fn.image)?.[1]
  if (hash === undefined) return Object(fn.annotations?.[commandsSetting]).web ?? 'none'
  const { manifest } = await client.request('GET /fnd/v1/bundles/:hash', { hash })
  return manifest.kind === 'service' ? manifest.processes.web : undefined
}

function hashOf(command: string): string {
  return Bun.CryptoHasher.hash('sha256', command, 'hex').slice(0, 8)
}
