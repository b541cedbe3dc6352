/**
 * Begins a cluster anew from the state of one node: after a majority was lost, or from a backup. It
 * gets another id, so that members of the old one cannot come back into it by accident. Offline:
 * the caller holds the lock of the data directory.
 */
import { existsSync, mkdirSync, renameSync, rmSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { FndError, StartError } from '../../errors.ts'
import type { CommittedEntry, Identity, StateMachine } from '../../raft/ports.ts'
import { DiskThread } from '../disk-work.ts'
import { fsyncDir } from '../fsync.ts'
import { JournaledLog } from '../log/log.ts'
import type { Base } from '../log/records.ts'
import { LogTree } from '../log/tree.ts'
import { catchUp, Machines } from '../machine.ts'
import { queueVersion } from '../queue/entry.ts'
import { QueueFile } from '../queue/file.ts'
import { StateDb } from '../state/db.ts'
import { cutQueue } from './parts.ts'

export interface RecoverOptions {
  /** Holds `state.db`, and `log.mdb` unless it is of a backup. */
  readonly storeDir: string
  readonly clusterId: string
  /** The data directory's uuid; an existing log's takes precedence. */
  readonly uuid: string
}

export interface Recovered {
  readonly identity: Identity
  readonly index: number
  readonly term: number
  /** Entries of the log that were not applied yet; some may never have been acknowledged. */
  readonly appliedCount: number
}

const readBytesMax = 1024 * 1024
const retryMs = 2
const attemptsMax = 2000

/**
 * Makes this node the only member. Everything in its log is applied: what was acknowledged may be
 * there without this node's knowing that it was committed. Repeat it after a crash: until it is
 * done the node has no majority and changes nothing. Rejects with `StartError` at damage, and with
 * `FndError` `disk-full`.
 */
export async function recoverStore(options: RecoverOptions): Promise<Recovered> {
  const { storeDir, clusterId } = options
  const path = join(storeDir, 'state.db')
  using thread = new DiskThread()
  await takeQueueOut(path, thread)
  using db = new StateDb(path, { thread })
  const stagedDir = join(storeDir, 'staged')
  await using queue = new QueueFile({ dir: storeDir, stagedDir, thread })
  const machine = new Machines(db, queue.db, queue.install)
  let own = { nodeId: db.idFor(options.uuid), uuid: options.uuid }
  const before = db.appliedIndex
  if (existsSync(join(storeDir, 'log.mdb'))) {
    const log = await JournaledLog.open({ dir: storeDir, identity: noIdentity, freeBytesMin: 0 })
    try {
      await finishInstall(log, machine)
      if (db.clusterVersion < queueVersion) await queue.beginAt(db.appliedIndex)
      catchUp(log, queue.db, db.appliedIndex)
      await applyRest(log, machine)
      own = log.identity
    } finally {
      await log.close()
    }
  }
  const identity = { clusterId, nodeId: own.nodeId, uuid: own.uuid }
  const { appliedIndex: index, appliedTerm: term } = db
  // The log goes only when it is not needed any more: a flush alone leaves out what has no room.
  db.settle()
  queue.db.rebase(index)
  if ((await flushed(machine)) < index) throw new FndError('disk-full')
  // First the log: with it and the old configuration the node waits for members that are not there.
  await recoverLog(storeDir, identity, { index, term })
  db.forceAlone({ id: identity.nodeId, uuid: identity.uuid }, Date.now())
  await flushed(db)
  return { identity, index, term, appliedCount: index - before }
}

/** A backup has the queue behind the state, as every snapshot. */
async function takeQueueOut(snapshot: string, thread: DiskThread): Promise<void> {
  const queue = join(dirname(snapshot), 'queue.mdb')
  if (existsSync(queue)) return
  const answer = await thread.whenDone({ kind: 'part', snapshot, queue: `${queue}.new` })
  if (!answer.ok) throw new StartError(`${snapshot} cannot be read: ${answer.message}`)
  if (answer.bytes > 0) renameSync(`${queue}.new`, queue)
  cutQueue(snapshot)
}

/** Puts an empty log that begins behind `base` in the place of the one in `dir`, on the disk. */
export async function recoverLog(dir: string, identity: Identity, base: Base): Promise<void> {
  const fresh = join(dir, 'log.new')
  rmSync(fresh, { recursive: true, force: true })
  mkdirSync(fresh, { mode: 0o700 })
  // Without a journal: the next start makes one, in the place of that of the old log.
  const tree = await LogTree.open({ dir: fresh, identity: () => identity, base })
  await tree.close()
  rmSync(join(dir, 'log.mdb-lock'), { force: true })
  renameSync(join(fresh, 'log.mdb'), join(dir, 'log.mdb'))
  await fsyncDir(dir)
  rmSync(fresh, { recursive: true, force: true })
}

/** Installs a snapshot of which the log does not know that it was installed. */
export async function finishInstall(
  log: JournaledLog,
  machine: Pick<StateMachine, 'install'>,
): Promise<void> {
  if (log.installing === '') return
  const name = log.installing
  await new Promise<void>((resolve, reject) => {
    machine.install(name, error => (error === undefined ? resolve() : reject(error)))
  })
  const { hardState } = log
  await new Promise<void>((resolve, reject) => {
    log.write({ entries: [], hardState, dropThrough: 0, isInstalled: true }, error => {
      if (error === undefined) resolve()
      else reject(error)
    })
  })
}

async function applyRest(log: JournaledLog, machine: StateMachine): Promise<void> {
  const { confState } = machine
  for (let index = machine.appliedIndex + 1; index <= log.lastIndex; ) {
    const entries = log.read(index, readBytesMax)
    // Whatever the configuration was to become: it is about to be this node alone.
    await applied(
      machine,
      entries.map(entry => ({ ...entry, confState })),
    )
    index += entries.length
  }
}

/** The end of a checkpoint of our own may hold it up for some milliseconds. */
async function applied(machine: StateMachine, entries: readonly CommittedEntry[]): Promise<void> {
  for (let attempt = 1; ; attempt++) {
    try {
      machine.apply(entries)
      return
    } catch (error) {
      const isHeldUp = (error as { code?: unknown }).code === 'write-overload'
      if (!isHeldUp || attempt === attemptsMax) throw error
      await Bun.sleep(retryMs)
    }
  }
}

/** Resolves with the index up to which everything is on the disk. */
function flushed(machine: StateMachine): Promise<number> {
  return new Promise((resolve, reject) => {
    machine.flush((error, index) => (error === undefined ? resolve(index) : reject(error)))
  })
}

function noIdentity(): Identity {
  return { clusterId: '', nodeId: 0, uuid: '' }
}
