/** Lists what a bundle has for one mount. Runs in a thread. */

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

/** Where a mount is in its named volume. All paths are in Latin-1, as in `FileTree`. */
export interface MountPlace {
  /** The directory of the named volume. */
  readonly source: string
  readonly subpath: string
  /** Identifies the service and the mount point. */
  readonly key: string
  /** The keys of the mounts that the app's services still have. */
  readonly liveKeys: readonly string[]
  /** The paths that are ignored, or that other mounts hide. A bundle has placeholders there. */
  readonly covered: readonly string[]
  /** The paths that running containers have mounted. */
  readonly mounted: readonly string[]
  /** An empty directory on the same file system. */
  readonly scratch: string
}

/** Returns the content by its path in the volume. */
export function listProjectFiles(files: ProjectFiles, place: MountPlace): Map<string, string> {
  const listed = new Map<string, string>()
  for (const entry of entriesOf(new Layout(files.treesDir), files.hash)) {
    if (!isInside(entry.path, files.path)) continue
    const path = joinPath(place.subpath, nameOfText(pathBelow(entry.path, files.path)))
    const isEmptyFolder = contentOf(entry) === directory && place.covered.includes(path)
    if (isEmptyFolder || isVisible(path, place)) listed.set(path, contentOf(entry))
  }
  return listed
}
