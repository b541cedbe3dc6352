/** Decides which versions of a site may have pages that are still open in a browser. */
import { currentOf, type Version } from '../../store/state/kinds/versions.ts'

/** How long after a site's last change the hashed files of its earlier versions are served. */
const earlierFilesMs = 7 * 86_400_000

export function publishedBundles(versions: readonly Version[], sinceChangeMs: number): string[] {
  // A version that was only staged has not been published.
  const wasCurrent = ({ number, previous }: Version): boolean =>
    number === 1 || previous > 0 || number === currentOf(versions).previous
  return versions
    .filter(one => one.percent > 0 || (sinceChangeMs < earlierFilesMs && wasCurrent(one)))
    .flatMap(({ content }) => /^bundle:(.*)/.exec(content.image)?.[1] ?? [])
}
