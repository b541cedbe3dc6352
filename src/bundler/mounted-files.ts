/** Packs the files and folders that a project mounts in the containers of a service. */
import { existsSync, lstatSync, readdirSync, readlinkSync, realpathSync, type Stats } from 'node:fs'
import { basename, join, posix } from 'node:path'
import { CliError } from '../base/cli-error.ts'
import {
  bundlePathOf,
  type FileMount,
  type FilesManifest,
  fileMountsMax,
} from '../model/images/mounted-files.ts'
import { isOuterLink } from '../model/manifests/manifest.ts'
import { isMountTarget } from '../model/settings/container-setting-types.ts'
import type { BundleContent, BundleFile, BundleLink } from './bundle.ts'
import { type IgnoreOptions, readIgnoreRules } from './ignore-rules.ts'
import { checkLink, type ProjectMount } from './mounted-links.ts'
import { isFileManagerData, slashed } from './platform.ts'
import { isExecutableAt } from './script.ts'

export interface MountSource extends FileMount, IgnoreOptions {
  /** An absolute path, or the content of a file. */
  readonly source: string | Uint8Array
  /** Relative paths that are left out, like those that another mount covers. */
  readonly ignored?: readonly string[] | undefined
}

export type MountedFiles = BundleContent<FilesManifest>

interface Listing {
  readonly files: BundleFile[]
  readonly links: BundleLink[]
  readonly dirs: string[]
  readonly inputs: string[]
  readonly notes: string[]
}

interface SourcePlace extends IgnoreOptions {
  /** The path in the bundle. */
  readonly path: string
  readonly target: string
  /** The relative paths whose content is left out. */
  readonly hidden: readonly string[]
  /** Those of them that the bundle must have, because the daemon cannot create them. */
  readonly mountPoints: readonly string[]
  readonly reachable: readonly ProjectMount[]
}

/**
 * `otherTargets` are the container's other mounts. What they hide of a folder is left out, because
 * it may be the live data of a volume. Links may lead into any of these mounts, and into those of
 * `projectMounts`. Throws `CliError`.
 */
export function packMountedFiles(
  given: readonly MountSource[],
  otherTargets: readonly string[],
  projectMounts: readonly ProjectMount[] = [],
): MountedFiles {
  // Another order in the project file must not restart the service.
  const sources = given.toSorted((a, b) => (a.target < b.target ? -1 : 1))
  const targets = [...sources.map(({ target }) => target), ...otherTargets]
  checkTargets(sources, targets)
  const listing: Listing = { files: [], links: [], dirs: [], inputs: [], notes: [] }
  const reachable = [
    ...sources.map(({ source, target }) =>
      typeof source === 'string' ? { source, target } : { target },
    ),
    ...otherTargets.map(target => ({ target })),
    ...projectMounts,
  ]
  for (const [index, mount] of sources.entries()) {
    const { source, target, isReadOnly, volume, ignored = [], projectDir } = mount
    const path = bundlePathOf({ target }, index)
    if (typeof source !== 'string') {
      listing.files.push({ path, content: source, isExecutable: false })
      continue
    }
    try {
      const hidden = targets.filter(one => one.startsWith(`${target}/`))
      const below = hidden.map(one => posix.relative(target, one))
      // In a volume, the server creates the mount points that are missing.
      const mountPoints = isReadOnly && volume === undefined ? below : []
      const place = { path, target, hidden: [...below, ...ignored], mountPoints, reachable }
      addSource(listing, realpathSync(source), { ...place, projectDir })
      checkMountPoints(source, mountPoints)
    } catch (cause) {
      if (cause instanceof CliError) throw cause
      const reason = existsSync(source) ? (cause as Error).message : 'it does not exist'
      throw new CliError('usage', `cannot read ${source} for ${target}: ${reason}`, { cause })
    }
  }
  const mounts = sources.map(({ target, isReadOnly, volume }) => ({
    target,
    isReadOnly,
    ...(volume && { volume }),
  }))
  const hasOuterLinks = listing.links.some(({ path, target }) => isOuterLink(path, target))
  return {
    ...listing,
    manifest: { version: 1, kind: 'files', mounts, ...(hasOuterLinks && { hasOuterLinks }) },
  }
}

function checkTargets(sources: readonly FileMount[], targets: readonly string[]): void {
  if (sources.length > fileMountsMax)
    throw new CliError('usage', `a service can mount at most ${fileMountsMax} files and folders`)
  for (const { target } of sources) {
    if (!isMountTarget(target)) {
      throw new CliError('usage', `nothing can be mounted at ${target}`, {
        hint: 'use an absolute path outside /proc, /sys and /dev, without a comma or a colon',
      })
    }
    if (targets.indexOf(target) !== targets.lastIndexOf(target))
      throw new CliError('usage', `two things are mounted at ${target}; remove one`)
  }
}

/** The daemon cannot create a mount point in a read-only folder. */
function checkMountPoints(source: string, inner: readonly string[]): void {
  const outermost = inner.filter(one => !inner.some(other => one.startsWith(`${other}/`)))
  const missing = outermost
    .map(one => join(source, one))
    .find(path => !existsSync(path) && !lstatSync(path, { throwIfNoEntry: false }))
  if (missing === undefined) return
  throw new CliError('usage', `${source} is read-only, and lacks the mount point ${missing}`, {
    hint: 'create an empty folder there, or an empty file if a file is mounted on it',
  })
}

function addSource(listing: Listing, root: string, place: SourcePlace): void {
  const { path: at, hidden, mountPoints, reachable } = place
  const rulesFile = join(root, '.fndignore')
  const rules = readIgnoreRules(root, place.projectDir)
  const visit = (below: string): void => {
    const [file, path] = [join(root, below), posix.join(at, below)]
    const stat = lstatSync(file)
    // An empty mount point stays, because none can be created in a read-only folder.
    if (hidden.includes(below)) {
      if (stat.isDirectory()) listing.dirs.push(path)
      else if (stat.isFile())
        listing.files.push({ path, content: Buffer.of(), isExecutable: false })
      // The daemon mounts the inner source where the link leads in the container.
      else if (stat.isSymbolicLink() && mountPoints.includes(below))
        listing.links.push({ path, target: slashed(readlinkSync(file)) })
    } else if (stat.isDirectory()) {
      listing.dirs.push(path)
      for (const entry of readdirSync(file, { withFileTypes: true })) {
        const inner = posix.join(below, entry.name)
        const verdict = rules.verdictOn(join(root, inner), entry.isDirectory())
        const isIgnored = verdict ? verdict === 'ignored' : entry.name === '.git'
        if (!isIgnored && !isFileManagerData(entry.name)) visit(inner)
      }
    } else if (stat.isSymbolicLink()) {
      const target = slashed(readlinkSync(file))
      if (isOuterLink(below, target))
        checkLink({ file, target, seenAt: posix.join(place.target, below) }, reachable, rulesFile)
      listing.links.push({ path, target })
    } else if (stat.isFile()) {
      addFile(listing, file, path, stat)
    } else {
      throw new CliError('usage', `${file} is a socket, a pipe or a device, and cannot be uploaded`)
    }
  }
  visit('')
}

function addFile(listing: Listing, file: string, path: string, stat: Stats): void {
  const isExecutable = isExecutableAt(file, stat.mode & 0o100)
  listing.files.push({ path, content: { file, bytes: stat.size, stat }, isExecutable })
  listing.inputs.push(file)
  if (basename(file) === '.env')
    listing.notes.push(`warning: ${file} is uploaded as a file, and is not encrypted like a secret`)
}
