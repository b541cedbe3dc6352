/**
 * For `fnd recover`: rewrites each damaged file from its intact rows, and replaces it in one step.
 * The caller holds the lock of the data directory.
 */
import { Database } from 'bun:sqlite'
import { statSync } from 'node:fs'
import { join } from 'node:path'
import { StartError } from '../../base/errors.ts'
import type { JournaledLog } from '../log/log.ts'
import { queueVersion } from '../queue/entry.ts'
import { hasRedisId } from '../state/entries.ts'
import { type Damage, machineFiles } from './damage.ts'
import { lossOfAll, lossOfHalfWrite, planSalvage, salvageRows } from './salvage-rows.ts'
import { findDependents, salvageState } from './salvage-state.ts'
import { newScan } from './scan.ts'
import { checkState } from './state-check.ts'

type LogRange = Pick<JournaledLog, 'firstIndex' | 'lastIndex' | 'installing'>

/** What a recovery would drop. Throws `StartError` if some of the damage cannot be dropped. */
export function findDamage(storeDir: string, log: LogRange): Damage[] {
  const { state, files } = planRecovery(storeDir, log)
  const dependents = state.length > 0 ? findDependents(join(storeDir, machineFiles.state)) : []
  return [
    ...state,
    ...dependents,
    ...files.flatMap(({ losses }) => losses),
    ...files.filter(({ partialUntil = 0 }) => partialUntil > log.lastIndex).map(lossOfHalfWrite),
    ...lostFiles(storeDir, log),
  ]
}

/** Whether `fnd recover` is a remedy. */
export function canDropDamage(storeDir: string, log: LogRange): boolean {
  try {
    return findDamage(storeDir, log).length > 0
  } catch (cause) {
    if (cause instanceof StartError) return false
    throw cause
  }
}

export async function dropDamage(storeDir: string, log: LogRange): Promise<void> {
  const { state, files } = planRecovery(storeDir, log)
  if (state.length > 0) salvageState(join(storeDir, machineFiles.state))
  for (const file of files) if (file.losses.length > 0) await salvageRows(file)
}

function planRecovery(storeDir: string, log: LogRange) {
  const state = checkState(join(storeDir, machineFiles.state), 'all')
  const lasting = state.find(({ isDroppable }) => !isDroppable)
  if (lasting !== undefined) {
    throw new StartError(
      `${lasting.name} is damaged (${lasting.reason}), and the rest cannot be used without it. ` +
        'Recover another node, or restore a backup with `fnd restore`.',
    )
  }
  const files = (['queue', 'redis'] as const).map(machine =>
    planSalvage(machine, join(storeDir, machineFiles[machine]), log.firstIndex === 1),
  )
  return { state, files }
}

/** The files that are missing or empty, and that neither the log nor a snapshot supplies. */
function lostFiles(storeDir: string, log: LogRange): Damage[] {
  if (log.installing !== '') return []
  using db = new Database(join(storeDir, machineFiles.state), { readonly: true })
  const sql = 'SELECT cluster_version, application_id FROM meta, pragma_application_id'
  const [[clusterVersion, id] = []] = db.query(sql).values()
  const [queue, redis] = [join(storeDir, machineFiles.queue), join(storeDir, machineFiles.redis)]
  const needsQueue = Number(clusterVersion) >= queueVersion && log.firstIndex > 1
  // A start that failed has created the file again, without rows.
  const { tree, damage } = newScan('queue', queue, new Set())
  const isQueueEmpty = isEmpty(queue) || (tree.rowCount === 0 && damage.length === 0)
  return [
    ...(needsQueue && isQueueEmpty ? [lossOfAll('queue')] : []),
    ...(id === hasRedisId && isEmpty(redis) ? [lossOfAll('redis')] : []),
  ]
}

function isEmpty(path: string): boolean {
  return !statSync(path, { throwIfNoEntry: false })?.size
}
