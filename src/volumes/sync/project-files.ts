/** Lists what the project's bundles have for one mount. Runs in a thread. */

import { entriesOf } from '../../store/bundles/trees/commit.ts'
import { Layout } from '../../store/bundles/trees/layout.ts'
import { contentOf, directory, isInside, isVisible, joinPath, pathBelow } from './decide.ts'
import { nameOfText } from './tree.ts'

export interface ProjectFiles {
  readonly treesDir: string
  readonly hash: string
  /** The mount's file or folder in the bundle. */
  readonly path: string
}

/** The part of a named volume that a mount shows. All paths are in Latin-1, as in `FileTree`. */
export interface View {
  readonly subpath: string
  /** The paths that are ignored, or that other mounts hide. A bundle has placeholders there. */
  readonly covered: readonly string[]
}

/** A named volume on this node. */
export interface VolumePlace {
  /** The directory of the named volume. */
  readonly source: string
  /** The paths that running containers have mounted. */
  readonly mounted: readonly string[]
  /** An empty directory on the same file system. */
  readonly scratch: string
}

export interface MountPlace extends VolumePlace, View {
  /** Identifies the service and the mount point. */
  readonly key: string
  /** The keys of the mounts that the app's services still have. */
  readonly liveKeys: readonly string[]
}

/** The files that a named volume should have. */
export interface FilesVersion {
  /** Undefined while the app stores no wanted files, and each service applies its own. */
  readonly id: string | undefined
  /** In the order of their precedence. */
  readonly sources: readonly (ProjectFiles & View)[]
}

export interface WantedFile {
  readonly content: string
  /** The subpaths of the sources that have the file. */
  readonly subpaths: string[]
}

/** Returns the content by its path in the volume. */
export function listProjectFiles(files: ProjectFiles, view: View): Map<string, string> {
  const listed = new Map<string, string>()
  for (const entry of entriesOf(new Layout(files.treesDir), files.hash)) {
    if (!isInside(entry.path, files.path)) continue
    const path = joinPath(view.subpath, nameOfText(pathBelow(entry.path, files.path)))
    if (shows(view, path, contentOf(entry))) listed.set(path, contentOf(entry))
  }
  return listed
}

/**
 * Joins the sources, by the paths in the volume. A source also decides that a path is absent, but
 * not against an inner folder, whose files it may merely ignore.
 */
export function listWantedFiles({ sources }: FilesVersion, view: View): Map<string, WantedFile> {
  const wanted = new Map<string, WantedFile>()
  for (const [at, source] of sources.entries()) {
    const deciding = sources.slice(0, at).filter(one => isInside(one.subpath, source.subpath))
    const overlaps =
      isInside(source.subpath, view.subpath) || isInside(view.subpath, source.subpath)
    if (!overlaps || deciding.some(one => showsAllOf(one, source))) continue
    for (const [path, content] of listProjectFiles(source, source)) {
      if (!shows(view, path, content)) continue
      const known = wanted.get(path)
      if (known !== undefined) known.subpaths.push(source.subpath)
      else if (!deciding.some(one => isVisible(path, one)) && hasRoomFor(wanted, path))
        wanted.set(path, { content, subpaths: [source.subpath] })
    }
  }
  return wanted
}

/** A mount point that lies in a folder needs a directory there. */
function shows(view: View, path: string, content: string): boolean {
  return isVisible(path, view) || (content === directory && view.covered.includes(path))
}

export function showsAllOf(a: View, b: View): boolean {
  return a.subpath === b.subpath && a.covered.every(path => b.covered.includes(path))
}

/** Sources of different versions may disagree on whether a path above is a directory. */
function hasRoomFor(wanted: ReadonlyMap<string, WantedFile>, path: string): boolean {
  for (let end = path.lastIndexOf('/'); end > 0; end = path.lastIndexOf('/', end - 1)) {
    const above = wanted.get(path.slice(0, end))
    if (above !== undefined) return above.content === directory
  }
  return true
}
