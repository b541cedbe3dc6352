/** Decides which versions of a site may have pages that are still open in a browser. */

import type { AssetKind } from '../../http/site/names.ts'
import { currentOf, type Version } from '../../store/state/kinds/versions/versions.ts'

const dayMs = 86_400_000
/** How long after a site's last change the assets of its earlier versions are served. */
const keptMs: Readonly<Record<AssetKind, number>> = { code: 7 * dayMs, content: dayMs }

/** The bundles whose assets are served, newest first, as a file name may be in several of them. */
export function publishedBundles(
  versions: readonly Version[],
  sinceChangeMs: number,
  kind: AssetKind,
  isPrivate: boolean,
): string[] {
  const isKept = ({ number, previous, isCurrent, wasPublic }: Version): boolean => {
    if (isCurrent) return true
    if (!isPrivate && !wasPublic) return false
    if (number === currentOf(versions).previous) return true
    // A version that was only staged has not been published.
    return kind === 'code' && (number === 1 || previous > 0)
  }
  return versions
    .filter(one => one.percent > 0 || (sinceChangeMs < keptMs[kind] && isKept(one)))
    .sort((a, b) => b.number - a.number)
    .flatMap(({ content }) => /^bundle:(.*)/.exec(content.image)?.[1] ?? [])
}
