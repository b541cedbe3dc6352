/** Finds what cannot be used in a restored directory, because files are lacking. */
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { countOf } from '../base/format.ts'
import { packsDirName } from '../cluster/files/packs.ts'
import { type BackupNotes, bundleHashOf, type ImportedBackup } from '../store/snapshot/backup.ts'
import { pathOfSection, statePath } from '../store/snapshot/sections.ts'
import { StateDb } from '../store/state/db.ts'
import { volumes } from '../store/state/kinds/volumes.ts'
import { functionsOfBundle } from '../store/state/references.ts'
import type { Rows } from '../store/state/rows.ts'

/** `name` is `app/function`. */
export type Loss =
  | { readonly kind: 'volume'; readonly name: string; readonly id: string }
  | { readonly kind: 'code'; readonly name: string; readonly hash: string }
  | { readonly kind: 'redis' | 'queue' }
  | { readonly kind: 'bodies'; readonly count: number }

/** Completes "the backup lacks". */
export function describeLoss(loss: Loss): string {
  switch (loss.kind) {
    case 'volume':
      return `files of the volume ${loss.name}`
    case 'code':
      return `the code of ${loss.name}`
    case 'redis':
      return 'the Redis keys of all apps'
    case 'queue':
      return 'all queued calls'
    case 'bodies':
      return `${countOf(loss.count, 'file')} with the body of a queued call`
  }
}

/**
 * Whether an earlier backup may have what this one was saved without. Release 0.5.0, which did not
 * record `gapsByApp`, took over no volume from the backup before.
 */
export function mayLackSavedData({ missing, gaps = [], gapsByApp }: BackupNotes): boolean {
  return missing.length > 0 || (gaps.length > 0 && gapsByApp === undefined)
}

export function findLosses(dataDir: string, { head, lost }: ImportedBackup): Loss[] {
  using db = new StateDb(join(dataDir, statePath))
  const sections = (['redis', 'queue'] as const).filter(kind =>
    lost.some(({ path }) => path === pathOfSection(kind)),
  )
  const count = lost.filter(({ path }) => path.startsWith('bodies/')).length
  const hashes = [...head.missing, ...lost.flatMap(file => bundleHashOf(file) ?? [])]
  return [
    ...lostVolumes(db.rows, dataDir),
    ...hashes.flatMap(hash =>
      functionsOfBundle(db.rows, hash).map(name => ({ kind: 'code', name, hash }) as const),
    ),
    ...sections.map(kind => ({ kind })),
    ...(count > 0 ? [{ kind: 'bodies', count } as const] : []),
  ]
}

function lostVolumes(rows: Rows, dataDir: string): Loss[] {
  const queries = volumes.queries(rows)
  return queries.volumes().flatMap(({ id, name }) => {
    const packs = Object.keys(queries.volumeSnapshots(id).at(-1)?.packs ?? {})
    const isWhole = packs.every(hash => existsSync(join(dataDir, packsDirName, hash)))
    return isWhole ? [] : { kind: 'volume', name, id }
  })
}
