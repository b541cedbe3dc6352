/**
 * Replaces the state machines of a stopped member with a peer's snapshot. A crash in between leaves
 * files that are missing or behind the log, which the next start repairs in the same way.
 */
import { rmSync } from 'node:fs'
import { join } from 'node:path'
import { StartError } from '../../base/errors.ts'
import { fsyncDir } from '../../base/files/fsync.ts'
import type { Snapshot } from '../../raft/core/types.ts'
import type { Identity } from '../../raft/ports.ts'
import { DataLock } from '../disk/lock.ts'
import { DiskThread } from '../disk/thread-client.ts'
import { JournaledLog } from '../log/log.ts'
import { openMachines } from '../open-machines.ts'
import { Staging } from '../snapshot/staging.ts'
import { machineFiles } from './damage.ts'

/** Stages a snapshot of `index` or later. */
export type FetchSnapshot = (
  identity: Identity,
  staging: Staging,
  index: number,
) => Promise<Snapshot>

export async function reinstallMachines(dataDir: string, fetch: FetchSnapshot): Promise<void> {
  await using opened = new AsyncDisposableStack()
  opened.use(new DataLock(dataDir))
  const dir = join(dataDir, 'store')
  const log = await JournaledLog.open({ dir, identity: noIdentity, freeBytesMin: 0 })
  opened.defer(() => log.close())
  const thread = opened.use(new DiskThread())
  const staging = new Staging({
    dir: join(dir, 'staged'),
    keep: log.installing,
    freeBytesMin: 0,
    thread,
  })
  const snapshot = await fetch(
    log.identity,
    staging,
    Math.max(log.hardState.commit, log.firstIndex - 1),
  )
  // Entries after the snapshot's last one may have been acknowledged, and then must be kept.
  const isInLog = log.term(snapshot.index) === snapshot.term
  if (!isInLog) await resetLog(log, snapshot)
  for (const name of Object.values(machineFiles)) {
    for (const suffix of ['-wal', '-shm', '-lock', ''])
      rmSync(join(dir, name + suffix), { force: true })
  }
  await fsyncDir(dir)
  opened.use(await openMachines({ dataDir, log, thread, snapshot: snapshot.data }))
}

/** As Raft does for a snapshot whose last entry the log lacks. */
function resetLog(log: JournaledLog, { index, term, data }: Snapshot): Promise<void> {
  const vote = term > log.hardState.term ? { term, vote: 0 } : log.hardState
  const write = { entries: [], hardState: { ...vote, commit: index }, dropThrough: 0 }
  return new Promise((resolve, reject) => {
    log.write({ ...write, reset: { index, term, data } }, error =>
      error ? reject(error) : resolve(),
    )
  })
}

function noIdentity(): never {
  throw new StartError('The Raft log is empty, so this node cannot be repaired from a peer.')
}
