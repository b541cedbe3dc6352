/**
 * Decides whether a link that leaves its mounted folder leads somewhere in a container. The check
 * only finds mistakes: a server stores such a link as text, and never follows it.
 */
import { realpathSync } from 'node:fs'
import { dirname, join, posix, resolve } from 'node:path'
import { CliError } from '../base/cli-error.ts'
import { shellWord } from '../base/shell-word.ts'
import { isWithin as isWithinTarget } from '../model/volumes/volume-settings.ts'
import { isWithin, relativePath } from './platform.ts'

/** A mount of one of the project's services. */
export interface ProjectMount {
  /** The local file or folder, if it is uploaded. */
  readonly source?: string | undefined
  readonly target: string
}

export interface MountedLink {
  /** The local path, in which only the last name is a link. */
  readonly file: string
  /** The path in the container. */
  readonly seenAt: string
  readonly target: string
}

/**
 * Throws `CliError` unless the link leads into one of `mounts`. Those of other services count too,
 * because a web server often mounts a folder whose link only the app can follow.
 */
export function checkLink(
  link: MountedLink,
  mounts: readonly ProjectMount[],
  rulesFile: string,
): void {
  const { file, seenAt, target } = link
  const folders = [seenAt, ...containerPathsOf(file, mounts)].map(path => posix.dirname(path))
  const leadsIntoMount = (text: string): boolean =>
    folders.some(from => mounts.some(one => isWithinTarget(posix.resolve(from, text), one.target)))
  if (leadsIntoMount(target)) return
  const local = realPathOf(resolve(dirname(file), target))
  // A relative link is best, because it works on this machine too.
  const candidates = [relativePath(dirname(file), local) || '.', ...containerPathsOf(local, mounts)]
  const better = candidates.find(leadsIntoMount)
  const destination = posix.resolve(posix.dirname(seenAt), target)
  const fix =
    better === undefined
      ? `point it to a path that is mounted in the container, or mount its target at ${destination}`
      : `correct it with: ln -sfn ${shellWord(better)} ${shellWord(file)}`
  const place = destination === target ? '' : ` (${destination} in the container)`
  throw new CliError('usage', `${file} links to ${target}${place}, which no service mounts`, {
    hint: `${fix}; or replace it with a copy, or name it in ${rulesFile}`,
  })
}

function containerPathsOf(local: string, mounts: readonly ProjectMount[]): string[] {
  return mounts.flatMap(({ source, target }) => {
    const root = source === undefined ? undefined : realPathOf(source)
    return root && isWithin(local, root) ? posix.join(target, relativePath(root, local)) : []
  })
}

/** Resolves the links in the part of the path that exists. */
function realPathOf(path: string): string {
  try {
    return realpathSync(path)
  } catch {
    const parent = dirname(path)
    return parent === path ? path : join(realPathOf(parent), relativePath(parent, path))
  }
}
