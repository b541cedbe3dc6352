/** Opens the three state machines at a start, verifies the state, and brings them to one index. */

import { join } from 'node:path'
import { StartError } from '../base/errors.ts'
import { DamagedStateError, isDamageError, machineFiles, remedyOf } from './damage/damage.ts'
import { Quarantine } from './damage/quarantine.ts'
import { canDropDamage } from './damage/salvage.ts'
import { checkState } from './damage/state-check.ts'
import { checkStructure } from './disk/lmdb-structure.ts'
import type { DiskThread } from './disk/thread-client.ts'
import type { JournaledLog } from './log/log.ts'
import { recoveryHint } from './log/records.ts'
import { Machines } from './machine.ts'
import { QueueFile } from './queue/file.ts'
import { RedisFile } from './redis/file.ts'
import { resumeMachines } from './snapshot/recover.ts'
import { StateDb } from './state/db.ts'
import { damageVersion } from './state/kinds/comparison.ts'

export interface OpenMachines extends AsyncDisposable {
  readonly db: StateDb
  readonly queue: QueueFile
  readonly redis: RedisFile
  readonly machine: Machines
  readonly quarantine: Quarantine
}

export interface MachinesOptions {
  readonly dataDir: string
  readonly log: JournaledLog
  readonly thread: DiskThread
  /** A staged snapshot to install, whose last entry the log has. */
  readonly snapshot?: string
  readonly checksAllPages?: boolean
}

/** Rejects with `DamagedStateError` if they cannot be used. */
export async function openMachines(options: MachinesOptions): Promise<OpenMachines> {
  try {
    return await open(options)
  } catch (cause) {
    const { code = '', message } = cause as Error & { code?: string }
    const { dataDir, log } = options
    const remedy = () => {
      const isDroppable = canDropDamage(join(dataDir, 'store'), log)
      return `To go on, ${remedyOf({ isDroppable }, dataDir)}.`
    }
    // `recoveryHint` is for a damaged Raft log. No other member relies on these files.
    if (cause instanceof StartError) {
      throw new DamagedStateError(message.replace(recoveryHint, remedy), { cause })
    }
    if (!isDamageError(cause) && !/^SQLITE_(CORRUPT|NOTADB)/.test(code)) throw cause
    const what = isDamageError(cause)
      ? cause.detail?.replace(/;[^;]*$/, '')
      : `state.db (${message})`
    throw new DamagedStateError(`Stored data is damaged: ${what}. ${remedy()}`, { cause })
  }
}

async function open(options: MachinesOptions): Promise<OpenMachines> {
  const { dataDir, log, thread, snapshot, checksAllPages } = options
  await using opening = new AsyncDisposableStack()
  const dir = join(dataDir, 'store')
  const database = join(dir, 'state.db')
  const stagedDir = join(dir, 'staged')
  if (checksAllPages) {
    for (const name of [machineFiles.queue, machineFiles.redis]) checkStructure(join(dir, name))
  }
  // The version is compared only for the replay of old entries.
  const mayCoverKeys = () => db.clusterVersion >= damageVersion
  const db = opening.use(new StateDb(database, { stagedDir, thread }))
  const queue = opening.use(new QueueFile({ dir, stagedDir, thread, mayCoverKeys }))
  const redis = opening.use(new RedisFile({ dir, stagedDir, thread, mayCoverKeys }))
  const machine = new Machines(db, [queue, redis])
  if (snapshot !== undefined) {
    const installed = Promise.withResolvers<void>()
    machine.install(snapshot, error => (error ? installed.reject(error) : installed.resolve()))
    await installed.promise
  }
  await resumeMachines(log, machine, { db, queue, redis })
  queue.db.mayRefuseEntries = true
  if (db.appliedIndex < log.firstIndex - 1) {
    throw new StartError(
      `The state is at entry ${db.appliedIndex}, but the log begins at ${log.firstIndex}: the ` +
        'entries in between are missing. Restore the data directory from a backup.',
    )
  }
  const quarantine = new Quarantine()
  quarantine.damage = checkState(database, 'start')
  if (quarantine.blocksStart) throw errorOf(quarantine, dataDir)
  const resources = opening.move()
  return {
    db,
    queue,
    redis,
    machine,
    quarantine,
    [Symbol.asyncDispose]: () => resources.disposeAsync(),
  }
}

function errorOf({ damage }: Quarantine, dataDir: string): DamagedStateError {
  const named = damage.slice(0, 3).map(({ name, reason }) => `${name}: ${reason}`)
  const remedy = remedyOf({ isDroppable: damage.every(one => one.isDroppable) }, dataDir)
  return new DamagedStateError(`Stored data is damaged: ${named.join('; ')}. To go on, ${remedy}.`)
}
