/**
 * Starts a new cluster from one node's state, after the loss of a majority or from a backup. The
 * cluster gets a new id, so that members of the old one cannot rejoin by accident. Runs offline:
 * the caller holds the lock of the data directory.
 */
import { existsSync, mkdirSync, renameSync, rmSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { FndError, StartError } from '../../base/errors.ts'
import { fsyncDir } from '../../base/files/fsync.ts'
import type { CommittedEntry, Identity, StateMachine } from '../../raft/ports.ts'
import { DiskThread } from '../disk/thread-client.ts'
import { JournaledLog } from '../log/log.ts'
import { type Base, recoveryHint } from '../log/records.ts'
import { LogTree } from '../log/tree.ts'
import { catchUp, Machines } from '../machine.ts'
import { queueVersion } from '../queue/entry.ts'
import { QueueFile } from '../queue/file.ts'
import { QueueReads } from '../queue/reads.ts'
import { RedisFile } from '../redis/file.ts'
import { StateDb } from '../state/db.ts'
import type { Tx } from '../state/rows.ts'
import { cutSections, sections } from './sections.ts'

export interface RecoverOptions {
  /** Holds `state.db`, and `log.mdb` unless it comes from a backup. */
  readonly storeDir: string
  readonly clusterId: string
  /** The data directory's uuid; an existing log's takes precedence. */
  readonly uuid: string
  /** Changes the rows with which the new cluster begins. The old members are still among them. */
  readonly amend?: (tx: Tx, nodeId: number) => void
}

export interface RecoverResult {
  readonly identity: Identity
  readonly index: number
  readonly term: number
  /** Entries of the log that were not applied yet; some may never have been acknowledged. */
  readonly appliedCount: number
  /** Queued calls that have not finished. */
  readonly waitingCalls: number
}

const readBytesMax = 1024 * 1024
const retryMs = 2
const attemptsMax = 2000

/**
 * Makes this node the only member. Its whole log is applied, because it may hold acknowledged
 * entries that this node does not know to be committed. Safe to repeat after a crash: until it
 * completes, the node has no majority and changes nothing. Rejects with `StartError` on corruption,
 * or with `FndError` `disk-full`.
 */
export async function recoverStore(options: RecoverOptions): Promise<RecoverResult> {
  const { storeDir, clusterId } = options
  const path = join(storeDir, 'state.db')
  using thread = new DiskThread()
  await splitOffSections(path, thread)
  using db = new StateDb(path, { thread })
  const stagedDir = join(storeDir, 'staged')
  await using queue = new QueueFile({ dir: storeDir, stagedDir, thread })
  await using redis = new RedisFile({ dir: storeDir, stagedDir, thread })
  const machine = new Machines(db, [queue, redis])
  let own = { nodeId: db.idFor(options.uuid), uuid: options.uuid }
  const before = db.appliedIndex
  if (existsSync(join(storeDir, 'log.mdb'))) {
    const log = await JournaledLog.open({ dir: storeDir, identity: noIdentity, freeBytesMin: 0 })
    try {
      await resumeMachines(log, machine, { db, queue, redis }, true)
      await applyRemaining(log, machine)
      own = log.identity
    } finally {
      await log.close()
    }
  }
  const identity = { clusterId, nodeId: own.nodeId, uuid: own.uuid }
  const { appliedIndex: index, appliedTerm: term } = db
  // The log may be discarded only once everything is durable; on a full disk a flush is partial.
  db.settle()
  queue.db.rebase(index)
  redis.db.rebase(index)
  if ((await flushMachine(machine)) < index) throw new FndError('disk-full')
  // The log goes first: after a crash, the old configuration keeps the node waiting for a quorum.
  await recoverLog(storeDir, identity, { index, term })
  if (!redis.isUsed) db.forgetRedis()
  db.amend(tx => options.amend?.(tx, identity.nodeId))
  db.forceSingleMember({ id: identity.nodeId, uuid: identity.uuid }, Date.now())
  await flushMachine(db)
  const waitingCalls = new QueueReads(queue.db).totals.waiting
  return { identity, index, term, appliedCount: index - before, waitingCalls }
}

/** Moves each section into its own file; in a backup, as in any snapshot, they follow the state. */
async function splitOffSections(snapshot: string, thread: DiskThread): Promise<void> {
  // Only a backup lacks both files, and the queue's is the last to be moved.
  if (['log.mdb', 'queue.mdb'].some(name => existsSync(join(dirname(snapshot), name)))) return
  for (const section of sections) {
    const path = join(dirname(snapshot), `${section}.mdb`)
    const response = await thread.run({ kind: 'part', snapshot, section, target: `${path}.new` })
    if (!response.ok) throw new StartError(`${snapshot} cannot be read: ${response.message}`)
    if (response.bytes > 0) renameSync(`${path}.new`, path)
  }
  cutSections(snapshot)
}

/** Durably replaces the log in `dir` with an empty one that starts after `base`. */
export async function recoverLog(dir: string, identity: Identity, base: Base): Promise<void> {
  const fresh = join(dir, 'log.new')
  rmSync(fresh, { recursive: true, force: true })
  mkdirSync(fresh, { mode: 0o700 })
  // The new log has no journal; the next start creates one, replacing the old log's.
  const tree = await LogTree.open({ dir: fresh, identity: () => identity, base })
  await tree.close()
  rmSync(join(dir, 'log.mdb-lock'), { force: true })
  renameSync(join(fresh, 'log.mdb'), join(dir, 'log.mdb'))
  await fsyncDir(dir)
  rmSync(fresh, { recursive: true, force: true })
}

/** Brings the other machines level with the state, as a start must before it applies entries. */
export async function resumeMachines(
  log: JournaledLog,
  machine: Machines,
  { db, queue, redis }: { db: StateDb; queue: QueueFile; redis: RedisFile },
  acceptsLostFiles = false,
): Promise<void> {
  redis.db.beginReplay(log, db.appliedIndex)
  await finishInstall(log, machine)
  // The directory was written by a version without a queue.
  if (db.clusterVersion < queueVersion) await queue.beginAt(db.appliedIndex)
  if (queue.db.appliedIndex === 0 && log.firstIndex > 1) {
    if (!acceptsLostFiles)
      throw new StartError(`${queue.path} is missing or empty. ${recoveryHint}`)
    await queue.beginAt(db.appliedIndex)
  }
  catchUp(log, queue.db, db.appliedIndex)
  const { partialUntil } = redis.db
  if (partialUntil > log.lastIndex) {
    const problem = `${redis.path} is half written, and the log lacks entries up to ${partialUntil}`
    if (!acceptsLostFiles) throw new StartError(`${problem}. ${recoveryHint}`)
    redis.db.acceptPartial()
  }
  // The entries of a half-written file were applied before, and so are committed.
  catchUp(log, redis.db, Math.max(db.appliedIndex, redis.db.partialUntil), 'Redis store')
  if (!db.hasRedis || redis.isUsed) return
  if (!acceptsLostFiles) {
    throw new StartError(`${redis.path} is missing or empty, but held Redis keys. ${recoveryHint}`)
  }
  // The remaining entries were computed from the lost rows.
  redis.db.rebase(log.lastIndex)
}

/** Completes a snapshot install that the log has not recorded as finished. */
async function finishInstall(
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

async function applyRemaining(log: JournaledLog, machine: StateMachine): Promise<void> {
  const { confState } = machine
  for (let index = machine.appliedIndex + 1; index <= log.lastIndex;) {
    const entries = log.read(index, readBytesMax)
    // Configuration changes are ignored, since this node is about to become the only member.
    await applyWithRetry(
      machine,
      entries.map(entry => ({ ...entry, confState })),
    )
    index += entries.length
  }
}

/** Retries while a WAL checkpoint holds the write lock, which takes a few milliseconds. */
async function applyWithRetry(
  machine: StateMachine,
  entries: readonly CommittedEntry[],
): Promise<void> {
  for (let attempt = 1; ; attempt++) {
    try {
      machine.apply(entries)
      return
    } catch (error) {
      const isLocked = (error as { code?: unknown }).code === 'write-overload'
      if (!isLocked || attempt === attemptsMax) throw error
      await Bun.sleep(retryMs)
    }
  }
}

/** Resolves with the index up to which everything is durable. */
function flushMachine(machine: StateMachine): Promise<number> {
  return new Promise((resolve, reject) => {
    machine.flush((error, index) => (error === undefined ? resolve(index) : reject(error)))
  })
}

function noIdentity(): Identity {
  return { clusterId: '', nodeId: 0, uuid: '' }
}
