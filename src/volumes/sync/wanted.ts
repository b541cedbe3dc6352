/** Finds the bundles that make up the wanted files of a named volume. */

import type { ClusterParts } from '../../cluster/parts.ts'
import { bundlePathOf, volumePathOf } from '../../model/images/mounted-files.ts'
import { type FileSource, pointsBelow } from '../../model/named-volumes/wanted-files.ts'
import { joinPath } from './decide.ts'
import { type FilesVersion, showsAllOf, type View } from './project-files.ts'
import { nameOfText } from './tree.ts'

type Cluster = Pick<ClusterParts, 'store' | 'replicator'>
type Source = FilesVersion['sources'][number]

/** `covered` is relative to the mount point. */
export function viewOf(subpath: string, covered: readonly string[]): View {
  return {
    subpath: nameOfText(subpath),
    covered: [...new Set(covered)].map(path => nameOfText(joinPath(subpath, path))).sort(),
  }
}

/** `volume` is the name of a named volume. Rejects with `FndError` if a bundle is missing. */
export async function findWantedFiles(
  cluster: Cluster,
  appId: string,
  volume: string,
): Promise<FilesVersion> {
  const { state } = cluster.store
  const isStored = state.storedWantedFiles(appId) !== undefined
  const wanted = state.wantedFiles(appId).filter(one => one.volume === volume)
  const sources: Source[] = []
  // A start must not depend on the bundle of a source that decides nothing.
  for (const source of wanted) {
    const view = viewOf(source.subpath, source.covered)
    if (!sources.some(one => showsAllOf(one, view)))
      sources.push(...(await resolve(cluster, source)))
  }
  return { id: isStored ? idOf(sources) : undefined, sources }
}

/**
 * The service's `own` files count only where the app wants none for its mount. They come first for
 * a version that is not stored yet, and for an app that has stored no wanted files, as under 0.8.0.
 */
export async function findFilesToStartWith(
  cluster: Cluster,
  appId: string,
  volume: string,
  { own, isUnstored }: { own: Omit<Source, 'treesDir'>; isUnstored: boolean | undefined },
): Promise<FilesVersion> {
  const wanted = await findWantedFiles(cluster, appId, volume)
  const isFirst = isUnstored || wanted.id === undefined
  if (!isFirst && wanted.sources.some(({ subpath }) => subpath === own.subpath)) return wanted
  const source = { ...own, treesDir: cluster.store.bundles.trees.layout.dir }
  const sources = isFirst ? [source, ...wanted.sources] : [...wanted.sources, source]
  return { id: wanted.id && idOf(sources), sources }
}

/** Empty if the bundle has no files for this mount, as after a rollback to before the mount. */
async function resolve({ store, replicator }: Cluster, source: FileSource): Promise<Source[]> {
  const { volume, subpath, target, bundle: hash, covered } = source
  const { manifest } = await replicator.ensure(hash)
  const files = manifest.kind === 'files' ? manifest.mounts : []
  const place = volumePathOf(volume, subpath || undefined)
  const file =
    files.find(one => one.target === target && (one.volume ?? place) === place) ??
    files.find(one => one.volume === place)
  if (file === undefined) return []
  const inner = pointsBelow(
    file.target,
    files.map(one => one.target),
  )
  const path = bundlePathOf(file, files.indexOf(file))
  const treesDir = store.bundles.trees.layout.dir
  return [{ treesDir, hash, path, ...viewOf(subpath, [...covered, ...inner]) }]
}

/** The id leaves out the directory of the trees, because a volume can move to another node. */
function idOf(sources: readonly Source[]): string {
  const parts = sources.map(({ hash, path, subpath, covered }) => [hash, path, subpath, covered])
  return Bun.SHA256.hash(JSON.stringify(parts), 'hex')
}
