/** Finds the directory that `fnd volumes rescue` sends, and checks that it is the volume's. */

import { readdirSync, realpathSync } from 'node:fs'
import { basename, dirname, join } from 'node:path'
import { CliError } from '../../../base/cli-error.ts'
import { listFormerCopies } from '../../../volumes/copying/former-copies.ts'
import type { WireVolume } from '../../../wire/volumes.ts'

type Storage = NonNullable<WireVolume['storage']>

export interface RescueSource {
  /** The directory that contains `files`. */
  readonly dir: string
  /** Whether the volume has stayed on the home that wrote this directory. */
  readonly isCurrent: boolean
  /** The paths and named volumes that the volume has, and the directory lacks. */
  readonly missing: readonly string[]
}

/** Throws `CliError`. `isForced` accepts a directory whose path names none of `all` volumes. */
export function findRescueSource(
  given: string,
  volume: WireVolume,
  all: readonly WireVolume[],
  isForced: boolean,
): RescueSource {
  const { function: name, storage, state } = volume
  if (storage === undefined)
    throw new CliError('failed', 'a rescue needs a newer fnd on the server', { hint: 'upgrade it' })
  const dir = locate(given, volume, storage)
  const owner = all.find(one => one.storage?.id === basename(dirname(dir)))?.function
  if (owner !== undefined && owner !== name)
    throw new CliError('failed', `${dir} belongs to the volume ${owner}, and not to ${name}`)
  if (owner === undefined && !isForced) {
    throw new CliError('failed', `${dir} is not known as a directory of ${name}`, {
      hint: 'if you have renamed it, or the volume was created anew since, pass --force',
    })
  }
  const isCurrent = owner !== undefined && basename(dir) === String(storage.epoch)
  if (isCurrent && state !== 'unavailable')
    throw new CliError('failed', `${name} has not left ${dir}, so there is nothing to rescue`)
  const tops = list(join(dir, 'files'))
  const missing = storage.directories.filter(one => !tops.includes(encodeURIComponent(one)))
  if (tops.length === 0 || (owner === undefined && missing.length === storage.directories.length))
    throw new CliError('failed', `${dir} has none of the paths of ${name}`)
  return { dir, isCurrent, missing: missing.map(one => one.replace(/^:/, '')) }
}

/** `given` is a node's data directory, or any directory from there down to `files`. */
function locate(given: string, volume: WireVolume, { id, epoch }: Storage): string {
  const names = list(given)
  const real = realpathSync(given)
  if (basename(real) === 'files') return dirname(real)
  const copies = [join(real, 'volumes', id), join(real, id), real].flatMap(listFormerCopies)
  const newest =
    copies.find(one => one.epoch !== epoch || volume.state === 'unavailable') ?? copies[0]
  if (newest !== undefined) return newest.dir
  if (names.includes('files')) return real
  throw new CliError('not-found', `${given} has no copy of the volume ${volume.function}`, {
    hint: "name the directory that fnd status shows, or the former home's old data directory",
  })
}

function list(dir: string): string[] {
  try {
    return readdirSync(dir)
  } catch (cause) {
    throw new CliError('failed', `cannot read ${dir}: ${Object(cause).message}`, {
      cause,
      hint: 'run this command as root, on the machine that has the directory',
    })
  }
}
