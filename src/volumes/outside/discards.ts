/** Warns of the files outside a volume that a service loses when it stops. */

import * as is from '../../base/shape.ts'
import { shellWord } from '../../base/shell-word.ts'
import { withTimeout } from '../../base/time/wait.ts'
import { inBody } from '../../cluster/link/formats.ts'
import { gatherTimeoutMs, PeerMethod } from '../../cluster/link/peer-method.ts'
import type { ClusterParts } from '../../cluster/parts.ts'
import type { ServiceRecords } from '../../exec/service/records.ts'
import { volumeFlagsWith } from '../../model/volumes/volume-settings.ts'

const isSearch = is.object({ fnId: is.text, types: is.optional(is.array(is.text)) })
export type Search = is.Infer<typeof isSearch>

/** The path is empty if the search took too long. */
const isFound = is.object({ fnId: is.text, path: is.text, isDatabase: is.boolean })
type Found = is.Infer<typeof isFound>

export interface DataFile extends Found {
  readonly node: number
}

/** Returns up to one file for each search and node. */
export type SearchDataFiles = (searches: readonly Search[]) => Promise<DataFile[]>

const searchMsMax = 5000
const timeoutMs = searchMsMax + gatherTimeoutMs

export const writtenMethod = new PeerMethod('service.written', {
  request: inBody(is.array(isSearch)),
  response: inBody(is.array(isFound)),
  timeoutMs,
})

export function shareDataFiles(cluster: ClusterParts, records: ServiceRecords): SearchDataFiles {
  const { clock } = cluster
  const searchHere = (searches: readonly Search[]) => searchInTime(clock, searches, records)
  const gather = writtenMethod.share(cluster, searchHere)
  return async searches => {
    const { responses } = await gather(searches)
    return responses.flatMap(({ node, value }) => value.map(one => ({ ...one, node })))
  }
}

/** Searches each function separately, so that a slow search does not hide the other results. */
export async function searchInTime(
  clock: ClusterParts['clock'],
  searches: readonly Search[],
  records: Pick<ServiceRecords, 'findDataFile' | 'knownDatabaseOf'>,
): Promise<Found[]> {
  const results = searches.map(async ({ fnId, types }): Promise<Found[]> => {
    const searching = records
      .findDataFile(fnId, types)
      .then(file => (file ? [{ fnId, ...file }] : []))
    const found = await withTimeout(clock, searching, searchMsMax)
    if (found !== undefined) return found
    const path = records.knownDatabaseOf(fnId, types) ?? ''
    return [{ fnId, path, isDatabase: path !== '' }]
  })
  return (await Promise.all(results)).flat()
}

/** `paths` are the results of all nodes, and `mounted` is the volume after the change. */
export function discardNotice(
  name: string,
  paths: readonly string[],
  mounted: readonly string[] = [],
  usesNames = false,
  savedIn?: string,
): string {
  const path = paths.find(Boolean)?.slice(0, 100)
  const what =
    path === undefined
      ? `any files that ${name} has written outside a volume (the search for them took too long)`
      : `the files that ${name} has written, such as ${path}`
  const covering = mounted.find(one => path?.startsWith(`${one}/`))
  const outlook =
    covering === undefined
      ? `to keep such files in future, ${volumeAdvice(path, mounted, usesNames)}`
      : `--volume ${shellWord(covering)} keeps only what is written from now on`
  const copy = savedIn === undefined ? '' : ` (fnd saves them for seven days in ${savedIn})`
  return `warning: this change discards ${what}${copy}; ${outlook}`
}

/** How to keep a file, whose path is as `findWritten` shows it. */
export function volumeAdvice(
  path: string | undefined,
  mounted: readonly string[],
  usesNames = false,
): string {
  const dir = path?.match(/^(?:\/.*|[^~/][^/]*)(?=\/)/s)?.[0]
  if (!dir)
    return `let the app write to ${usesNames ? 'a named volume' : 'a directory of --volume'}`
  // Only a container's paths are absolute, and a volume gets the files of an image only once.
  const caveat = dir.startsWith('/') ? `if ${shellWord(dir)} is a directory without code, ` : ''
  if (usesNames) return `${caveat}mount a named volume at ${shellWord(dir)}`
  return `${caveat}deploy with ${volumeFlagsWith(mounted, shellWord(dir))}`
}
