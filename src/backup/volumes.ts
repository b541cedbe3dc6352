/** Chooses the snapshot of each volume for a backup, and verifies its packs. */

import { Database } from 'bun:sqlite'
import { join } from 'node:path'
import { FndError } from '../base/errors.ts'
import type { Packs } from '../cluster/files/packs.ts'
import { lastOfRow } from '../model/volumes/snapshot-rows.ts'
import { appOfVolume, type StoredSnapshot } from '../model/volumes/volume.ts'
import type { BackupPart } from '../store/snapshot/backup.ts'
import { lastSnapshotsSql } from '../store/state/kinds/volumes.ts'
import type { UnwrittenSnapshot } from '../volumes/copying/reading.ts'
import type { WaitingFiles } from './waiting-files.ts'

export interface VolumeSources {
  readonly packs: Packs
  readonly findWaitingFiles: () => Promise<readonly WaitingFiles[]>
  /** Takes volumes of one app together. The result has an entry for each id. */
  readonly snapshotTogether: (
    ids: readonly string[],
  ) => Promise<ReadonlyMap<string, StoredSnapshot | FndError>>
  /** Needs no room on the disk, but stops the app. Rejects with `FndError`. */
  readonly takeUnwrittenSnapshot: (name: string) => Promise<UnwrittenSnapshot>
  /** Whether `takeUnwrittenSnapshot` may be used. */
  readonly mayStopApps: boolean
  /** Whether the destination has the file with this hash, so that it will not be read. */
  readonly isSaved: (sha256: string) => boolean
  /** The snapshot of a volume that the destination has with all its packs. */
  readonly savedSnapshotOf: (id: string) => SavedSnapshot | undefined
  /** Resolves with the error if the backup can go on without the file. */
  readonly tryFetch: (fetching: Promise<void>) => Promise<FndError | undefined>
}

export interface SavedSnapshot {
  readonly snapshot: StoredSnapshot
  readonly isLarge: boolean
  /** False if another cluster saved it, whose later writes this one may have given up. */
  readonly isOwn: boolean
}

export interface SavedVolumes {
  readonly parts: readonly BackupPart[]
  /** The snapshots that the backup's state does not know yet, by the id of their volume. */
  readonly newer: Readonly<Record<string, StoredSnapshot>>
  /** The snapshot of each volume, by its id. */
  readonly all: Readonly<Record<string, StoredSnapshot>>
  /** The ids of those that are read from their directories, while their apps are stopped. */
  readonly large: readonly string[]
  readonly gaps: readonly string[]
  /** Describes the packs that are left out. */
  readonly damaged: readonly string[]
  /** The `gaps` and the `damaged`, by the name of their app. */
  readonly gapsByApp: Readonly<Record<string, readonly string[]>>
}

interface Choice {
  readonly id: string
  readonly name: string
  readonly snapshot: StoredSnapshot | undefined
  readonly isNewer: boolean
  /** Why no new snapshot could be taken. */
  readonly failure?: string
  readonly unwritten?: UnwrittenSnapshot
  readonly isLarge?: boolean
}

interface Verified {
  readonly choice: Choice
  /** The hashes of the packs that no reachable node has intact. */
  readonly lost: readonly string[]
}

/**
 * The snapshots are taken after the state, so that they hold the effect of every queued call that
 * the state counts as done. `held` protects their packs from collection.
 */
export async function saveVolumes(
  sources: VolumeSources,
  statePath: string,
  held: AsyncDisposableStack,
): Promise<SavedVolumes> {
  const { packs } = sources
  const volumes = readVolumes(statePath)
  // If this came after the snapshots, files that arrive in between would be missed by both.
  const waiting = volumes.length > 0 ? await sources.findWaitingFiles() : []
  // All snapshots come before the slow verification, to keep them close to the state in time.
  const apps: Choice[][] = []
  for (const stored of Map.groupBy(volumes, ({ name }) => appOfVolume(name)).values())
    apps.push(await renewApp(sources, stored, held))
  const verified: Verified[] = []
  for (const choices of apps) verified.push(...(await verifyApp(sources, choices, held)))

  const parts = new Map<string, BackupPart>()
  const newer: Record<string, StoredSnapshot> = {}
  const all: Record<string, StoredSnapshot> = {}
  const gapsByApp = new Map<string, string[]>()
  const large: string[] = []
  const gaps: string[] = []
  const damaged: string[] = []
  for (let { choice, lost } of verified) {
    const saved = withSavedSnapshot(choice, lost, sources.savedSnapshotOf(choice.id))
    if (saved !== undefined) [choice, lost] = [saved, []]
    const ownGaps = [...gapsOf(choice, lost), ...waitingGapsOf(choice, waiting)]
    const ownDamage = lost.map(hash => packs.replicator.kind.describe(hash))
    gaps.push(...ownGaps)
    damaged.push(...ownDamage)
    const app = appOfVolume(choice.name)
    if (ownGaps.length > 0)
      gapsByApp.set(app, [...(gapsByApp.get(app) ?? []), ...ownGaps, ...ownDamage])
    if (choice.snapshot === undefined) continue
    all[choice.id] = choice.snapshot
    if (choice.isLarge) large.push(choice.id)
    if (choice.isNewer) newer[choice.id] = choice.snapshot
    for (const [sha256, bytes] of Object.entries(choice.snapshot.packs)) {
      if (lost.includes(sha256)) continue
      const chunks = () => choice.unwritten?.readPack(sha256) ?? packs.files.read(sha256)
      const local = choice.unwritten ? {} : { localPath: join(packs.dir, sha256) }
      parts.set(sha256, { path: `packs/${sha256}`, bytes, sha256, chunks, ...local })
    }
  }
  const notes = { newer, all, large, gaps, damaged, gapsByApp: Object.fromEntries(gapsByApp) }
  return { parts: [...parts.values()], ...notes }
}

/**
 * Falls back on the snapshot that the destination already has, if that is better than what the
 * cluster can offer now. The newest backup there then never has less of a volume than an older one.
 */
function withSavedSnapshot(
  choice: Choice,
  lost: readonly string[],
  saved: SavedSnapshot | undefined,
): Choice | undefined {
  if (saved === undefined) return undefined
  const { snapshot: offered, failure } = choice
  const { snapshot, isLarge, isOwn } = saved
  const isUsable = offered !== undefined && lost.length === 0
  // A snapshot that had no room on the disk is only in the backup.
  const isAhead = isUsable && snapshot.number > offered.number && snapshot.atMs > offered.atMs
  if (isUsable && !(isAhead && isOwn && failure !== undefined)) return undefined
  // A restore takes the snapshot with the highest number.
  const number = Math.max(snapshot.number, (offered?.number ?? 0) + 1)
  return {
    ...choice,
    snapshot: { ...snapshot, number },
    isNewer: true,
    isLarge,
    failure: failure ?? 'no reachable node has all parts of its last snapshot',
  }
}

function readVolumes(statePath: string): Choice[] {
  using db = new Database(statePath, { readonly: true })
  const query = db.query<{ id: string; name: string; last: string | null }, []>(lastSnapshotsSql)
  return query.all().map(({ id, name, last }) => ({
    id,
    name,
    snapshot: last === null ? undefined : lastOfRow(JSON.parse(last)),
    isNewer: false,
  }))
}

/** Takes new snapshots of one app's volumes, apart from those that have failed or are stopped. */
async function renewApp(
  sources: VolumeSources,
  olds: readonly Choice[],
  held: AsyncDisposableStack,
): Promise<Choice[]> {
  const wanted = olds.filter(one => one.unwritten === undefined && one.failure === undefined)
  const results = await sources.snapshotTogether(wanted.map(({ id }) => id))
  const choices: Choice[] = []
  let hasStoppedOne = false
  for (const old of olds) {
    const result = results.get(old.id)
    const choice = result === undefined ? old : await withResult(sources, old, result)
    choices.push(choice)
    if (result === undefined) continue
    held.use(choice.unwritten ?? sources.packs.keep(Object.keys(choice.snapshot?.packs ?? {})))
    hasStoppedOne ||= choice.unwritten !== undefined
  }
  // A stopped volume is newer than these snapshots, but stands still while they are taken again.
  return hasStoppedOne ? renewApp(sources, choices, held) : choices
}

async function verifyApp(
  sources: VolumeSources,
  choices: readonly Choice[],
  held: AsyncDisposableStack,
): Promise<Verified[]> {
  const verify = async (all: readonly Choice[]): Promise<Verified[]> => {
    const verified: Verified[] = []
    for (const choice of all) verified.push({ choice, lost: await findLostPacks(sources, choice) })
    return verified
  }
  const first = await verify(choices)
  // The search has shown any damage to the home, whose next snapshot reads those blocks again.
  const isRepairable = first.some(({ choice, lost }) => lost.length > 0 && !choice.failure)
  return isRepairable ? verify(await renewApp(sources, choices, held)) : first
}

async function withResult(
  sources: VolumeSources,
  old: Choice,
  result: StoredSnapshot | FndError,
): Promise<Choice> {
  if (!(result instanceof FndError))
    return result.number === old.snapshot?.number
      ? old
      : { ...old, snapshot: result, isNewer: true }
  if (result.code !== 'disk-full') return { ...old, failure: result.message }
  if (sources.mayStopApps) return withUnwrittenSnapshot(sources, old)
  return { ...old, failure: 'no room for a snapshot; fnd offsite run stops the app to save it' }
}

async function withUnwrittenSnapshot(sources: VolumeSources, old: Choice): Promise<Choice> {
  try {
    const unwritten = await sources.takeUnwrittenSnapshot(old.name)
    return { ...old, snapshot: unwritten.snapshot, isNewer: true, isLarge: true, unwritten }
  } catch (cause) {
    if (!(cause instanceof FndError)) throw cause
    return { ...old, failure: cause.message }
  }
}

async function findLostPacks(
  sources: VolumeSources,
  { snapshot, unwritten }: Choice,
): Promise<string[]> {
  if (unwritten !== undefined) return []
  const lost: string[] = []
  for (const hash of Object.keys(snapshot?.packs ?? {})) {
    if (sources.isSaved(hash)) continue
    if ((await sources.tryFetch(sources.packs.ensure(hash))) !== undefined) lost.push(hash)
  }
  return lost
}

function gapsOf({ name, snapshot, failure }: Choice, lost: readonly string[]): string[] {
  if (snapshot === undefined) return [`all files of the volume ${name} (${failure})`]
  if (lost.length > 0) return [`parts of the volume ${name}, without which it cannot be opened`]
  if (failure === undefined) return []
  const time = new Date(snapshot.atMs).toISOString()
  return [`the writes to the volume ${name} since ${time} (${failure})`]
}

function waitingGapsOf({ id, name }: Choice, waiting: readonly WaitingFiles[]): string[] {
  return waiting
    .filter(({ volumeId }) => volumeId === id)
    .map(({ node, dir }) => `the files that wait for the volume ${name} in ${dir} on node ${node}`)
}
