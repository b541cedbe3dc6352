/**
 * Finds the local modes and owners on which a container depends. Most of them only reflect who
 * checked the project out, and with which umask, so they are left at the defaults. Pure.
 */
import { basename, posix, resolve } from 'node:path'
import { type FileMode, type FileModes, fileModesMax } from '../../../model/images/file-modes.ts'
import type { Access, Disk } from '../disk.ts'
import type { Stack } from '../spec/stack.ts'
import { inspectFolder, readSmallText } from './contents.ts'

export interface MountedPath {
  readonly source: string
  readonly target: string
  /** As in `volume_options`. */
  readonly sync?: boolean
  readonly ignore?: readonly string[]
}

/** Programs refuse files of these names if others can read them, as they do a PEM key. */
const keyName = /\.key$|key[-_.]?file|^(?:\.?pgpass|\.erlang\.cookie|acme\.json)$/i
const pemKey = /^-----BEGIN [A-Z ]*PRIVATE KEY-----\r?$/m

export function fileModesOf(stack: Stack, service: string, all: readonly MountedPath[]): FileModes {
  const { disk, notes } = stack.reading
  const project = disk.accessOf(stack.dir)
  if (project === undefined) return {}
  const found = all.flatMap(one => modesOfMount(stack, project, one))
  // Private files come first, in case there are too many entries. The rest is sorted by path, so
  // that the result does not depend on the order of the directory listing.
  found.sort(
    ([a, ofA], [b, ofB]) => Number(isPrivate(ofB)) - Number(isPrivate(ofA)) || (a < b ? -1 : 1),
  )
  const [omitted] = found[fileModesMax] ?? []
  if (omitted !== undefined)
    notes.add(
      `warning: ${service}: only ${fileModesMax} files can keep their mode and owner, so others such as ${omitted} do not`,
    )
  return Object.fromEntries(found.slice(0, fileModesMax))
}

/**
 * Returns the mode for a folder that becomes a volume without its files. Undefined if the defaults
 * will do.
 */
export function folderModeOf(
  { dir, reading: { disk } }: Stack,
  path: string,
): FileMode | undefined {
  const [access, project] = [disk.accessOf(path), disk.accessOf(dir)]
  if (!access?.isFolder || project === undefined) return undefined
  const mode = writableModeOf(access, project, {
    owner: chosenOwnerOf(access, project),
    parent: {},
  })
  return Object.keys(mode).length > 0 ? mode : undefined
}

export function isPrivate({ mode }: FileMode): boolean {
  return mode?.endsWith('0') === true
}

function modesOfMount(stack: Stack, project: Access, mount: MountedPath): [string, FileMode][] {
  const { disk } = stack.reading
  const { source, target, sync, ignore } = mount
  const isFolder = disk.kindOf(source) === 'folder'
  const paths = isFolder ? inspectFolder(stack, source, ignore).paths : []
  const found: [string, FileMode][] = []
  /** What each folder passes on to its content. */
  const inherited = new Map<string, FileMode>()
  for (const below of ['.', ...paths]) {
    const path = resolve(source, below)
    const access = below !== '.' && disk.isLink(path) ? undefined : disk.accessOf(path)
    if (access === undefined) continue
    const parent = inherited.get(posix.dirname(below)) ?? {}
    const owner = chosenOwnerOf(access, project)
    const own =
      privateModeOf(disk, path, access, { owner, isMountedAlone: below === '.' }) ??
      (sync ? writableModeOf(access, project, { owner, parent }) : {})
    inherited.set(below, { ...parent, ...own })
    if (Object.keys(own).length > 0) found.push([posix.join(target, below), own])
  }
  return found
}

/**
 * Returns `uid:gid` if somebody has given the file to a container's user, with `chown` or by
 * running Compose.
 */
function chosenOwnerOf({ uid, gid, mode, isOwn }: Access, project: Access): string | undefined {
  const isOtherUser = !isOwn && ![0, project.uid].includes(uid)
  const isForGroup = ![0, uid, project.gid].includes(gid) && ((mode >> 3) & 0o7) > (mode & 0o7)
  return isOtherUser || isForGroup ? `${uid}:${gid}` : undefined
}

function privateModeOf(
  disk: Disk,
  path: string,
  { uid, gid, mode, isFolder }: Access,
  { owner, isMountedAlone }: { owner: string | undefined; isMountedAlone: boolean },
): FileMode | undefined {
  if (isFolder || (mode & 0o007) !== 0) return undefined
  const isKey = (): boolean =>
    keyName.test(basename(path)) || pemKey.test(readSmallText(disk, path) ?? '')
  if (owner !== undefined)
    return isMountedAlone || isKey() ? { mode: octal(mode), owner } : undefined
  return isKey() ? { mode: octal(mode & 0o700), default_owner: `${uid}:${gid}` } : undefined
}

/** An image that starts as root may write as another user, for whom the folder was prepared. */
function writableModeOf(
  { mode, isFolder }: Access,
  project: Access,
  { owner, parent }: { owner: string | undefined; parent: FileMode },
): FileMode {
  // On a Windows drive, everything appears to be writable for everyone.
  const isForAll = (mode & 0o002) !== 0 && (project.mode & 0o002) === 0
  const isForGroup = owner !== undefined && (mode & 0o020) !== 0
  const wanted = isForAll || isForGroup ? octal(mode | (isFolder ? 0o755 : 0o644)) : undefined
  // A folder passes its mode on, and its files can be too many to list.
  const isImplied = isFolder ? wanted === parent.mode : parent.mode !== undefined
  return {
    ...(wanted !== undefined && !isImplied && { mode: wanted }),
    ...(owner !== undefined && owner !== parent.owner && { owner }),
  }
}

function octal(mode: number): string {
  return (mode & 0o777).toString(8).padStart(3, '0')
}
