/**
 * This node's copy of the replicated state: rows, routes, bundles, and the way to change them.
 *
 * <data>/lock.db     one fnd per directory        <data>/store/state.db  SQLite
 * <data>/bundles/    code                         <data>/store/log.mdb   LMDB: log, hard state
 * <data>/bodies/     long bodies of calls         <data>/store/queue.mdb LMDB: calls
 */
import { randomInt, randomUUID } from 'node:crypto'
import { join, resolve } from 'node:path'
import { Member } from '../raft/driver.ts'
import { Group } from '../raft/group.ts'
import type { MemberLimits } from '../raft/member-options.ts'
import { type DriverObserver, noObserver } from '../raft/observer.ts'
import type { Identity, Network } from '../raft/ports.ts'
import { systemScheduler } from '../raft/scheduler.ts'
import { isOnlyVoter } from '../raft/voters.ts'
import { Bundles } from './bundles.ts'
import { DiskThread } from './disk-work.ts'
import { makeDir } from './fsync.ts'
import { inSlices } from './in-slices.ts'
import { DataLock } from './lock.ts'
import { JournaledLog } from './log/log.ts'
import { catchUp, Machines } from './machine.ts'
import { Bodies } from './queue/bodies.ts'
import { queueVersion } from './queue/entry.ts'
import { QueueFile } from './queue/file.ts'
import { Queue } from './queue/queue.ts'
import { finishInstall } from './snapshot/recover.ts'
import { mustNotBeHalfRestored } from './snapshot/restore.ts'
import { Snapshots } from './snapshot/snapshots.ts'
import { Staging } from './snapshot/staging.ts'
import type { Change, Outcome } from './state/applied.ts'
import { encodeCommand } from './state/codec.ts'
import { StateDb } from './state/db.ts'
import { queriesOf } from './state/kinds.ts'
import { imagesSql, referencedBundles } from './state/references.ts'
import { RouteTable } from './state/routes.ts'
import type { LocalState } from './state/state.ts'
import { VersionRoutes } from './state/version-routes.ts'

export interface StoreOptions {
  readonly dataDir: string
  /** The disk failed or a bug showed: the process must end. Called once. */
  readonly onFatal: (error: Error) => void
  /** Changes get `disk-full` while the filesystem has less room than this. */
  readonly freeBytesMin?: number
  /** The size of each journal file, always the same for one directory; see JournaledLog. */
  readonly journalBytes?: number
  readonly limits?: Partial<MemberLimits>
  /**
   * This node's identity, asked only when the directory holds no log: the first of a new cluster
   * unless given. The directory is locked meanwhile.
   */
  readonly identity?: (dataDir: string) => Promise<Identity>
  /** The way to the other members; absent in a group of one. */
  readonly network?: Network
  readonly observer?: DriverObserver
}

export interface StoreStatus {
  readonly role: 'leader' | 'follower' | 'candidate'
  readonly term: number
  readonly lastIndex: number
  readonly firstIndex: number
  readonly commitIndex: number
  readonly appliedIndex: number
  readonly clusterId: string
  readonly nodeId: number
  readonly uuid: string
  /** Hash over everything applied; equal on all nodes at the same index. */
  readonly stateHash: string
}

export interface Store extends AsyncDisposable {
  readonly identity: Identity
  readonly state: LocalState
  readonly queue: Queue
  readonly routes: RouteTable
  readonly versions: VersionRoutes
  readonly bundles: Bundles
  /** Hashes of the bundles that functions and their kept versions run. */
  referencedBundles(): ReadonlySet<string>
  /** The state machines; only the member applies entries to them. */
  readonly machine: Machines
  readonly member: Member
  readonly group: Group
  readonly snapshots: Snapshots
  readonly staging: Staging
  /**
   * Begins to take part. Resolves when everything is applied that this node knows to be committed,
   * so that it does not show less than before it ended; but it does not wait for room on the disk.
   */
  start(): Promise<void>
  status(): StoreStatus
  /** Rows of nodes changed, in the turn in which that was applied. */
  onNodes(listener: () => void): void
  /** A rule reported a change of this table, or a snapshot replaced all tables. */
  onTable(table: string, listener: () => void): void
}

const freeBytesMinDefault = 64 * 1024 * 1024
const startMsMax = 1000

/** Throws `StartError` when the directory is in use, damaged, or of a newer version. */
export async function openStore(options: StoreOptions): Promise<Store> {
  const dataDir = resolve(options.dataDir)
  const freeBytesMin = options.freeBytesMin ?? freeBytesMinDefault
  // Functions on hosts without namespaces reach their own bundle through it, but cannot list it.
  await makeDir(dataDir, 0o711)
  await using opening = new AsyncDisposableStack()
  opening.use(new DataLock(dataDir))
  mustNotBeHalfRestored(dataDir)
  const storeDir = join(dataDir, 'store')
  await makeDir(storeDir, 0o700)
  const log = await JournaledLog.open({
    dir: storeDir,
    identity: () => options.identity?.(dataDir) ?? firstIdentity(),
    freeBytesMin,
    ...(options.journalBytes === undefined ? {} : { journalBytes: options.journalBytes }),
  })
  opening.defer(() => log.close())
  const database = join(storeDir, 'state.db')
  const stagedDir = join(storeDir, 'staged')
  const thread = opening.use(new DiskThread())
  const queue = opening.use(new QueueFile({ dir: storeDir, stagedDir, thread }))
  const staging = new Staging({ dir: stagedDir, keep: log.installing, freeBytesMin, thread })
  const db = opening.use(new StateDb(database, { stagedDir, thread }))
  const machine = new Machines(db, queue.db, queue.install)
  await finishInstall(log, machine)
  // A directory of a version without a queue.
  if (db.clusterVersion < queueVersion) await queue.beginAt(db.appliedIndex)
  catchUp(log, queue.db, db.appliedIndex)
  const dir = join(storeDir, 'snapshots')
  const settle = () => db.settle()
  const snapshots = new Snapshots({ database, settle, queue, dir, freeBytesMin, thread })
  const member = new Member({
    log,
    machine,
    network: options.network ?? nobody,
    scheduler: systemScheduler,
    observer: options.observer ?? noObserver,
    random: n => randomInt(n),
    onFatal: options.onFatal,
    ...(options.limits === undefined ? {} : { limits: options.limits }),
  })
  const group = new Group(member)
  opening.defer(() => group.close())
  const clusterVersion = () => db.clusterVersion
  const fileBytes = () => queue.bytes
  const bodies = new Bodies(join(dataDir, 'bodies'), hash => queue.hasFile(hash))
  const calls = new Queue({ db: queue.db, group, clusterVersion, fileBytes, bodies })
  const bundles = opening.use(new Bundles(join(dataDir, 'bundles')))
  const views = viewsOf(db, group)
  const parts = opening.move()
  return {
    identity: log.identity,
    ...views,
    queue: calls,
    bundles,
    machine,
    member,
    group,
    snapshots,
    staging,
    start: () => started(member, log, db),
    status: () => statusOf(member, log, machine),
    // In reverse order of opening: the lock goes last.
    [Symbol.asyncDispose]: () => parts.disposeAsync(),
  }
}

/** The ways in which the rest of fnd reads the rows and hears of their changes. */
function viewsOf(db: StateDb, group: Group) {
  const routes = new RouteTable(db.rows)
  const state = localState(db, routes, group)
  const onTable = keepInMemory(db, routes)
  const versions = new VersionRoutes(routes, state)
  onTable('versions', () => versions.readShares())
  return {
    routes,
    state,
    versions,
    onTable,
    onNodes: (listener: () => void) => onTable('nodes', listener),
    referencedBundles: () => new Set(referencedBundles(db.rows.all(imagesSql))),
  }
}

function statusOf(member: Member, log: JournaledLog, machine: Machines): StoreStatus {
  const { role, term, lastIndex, commit } = member.status()
  const { clusterId, nodeId, uuid } = log.identity
  return {
    role: role === 'pre-candidate' ? 'candidate' : role,
    ...{ term, lastIndex, firstIndex: log.firstIndex, commitIndex: commit },
    ...{ appliedIndex: machine.appliedIndex, clusterId, nodeId, uuid, stateHash: machine.hash },
  }
}

function started(member: Member, log: JournaledLog, { confState }: StateDb): Promise<void> {
  // Every entry in a sole voter's log is committed, or is about to be.
  const isAlone = isOnlyVoter(confState, log.identity.nodeId)
  const index = isAlone ? log.lastIndex : member.commit
  member.start()
  return new Promise(resolve => {
    const timer = setTimeout(resolve, startMsMax)
    member.whenApplied(index, () => {
      clearTimeout(timer)
      resolve()
    })
  })
}

/** Keeps the route table and watchers of tables up to date, also after a snapshot. */
function keepInMemory(db: StateDb, routes: RouteTable): Store['onTable'] {
  const watchers: { readonly table: string; readonly listener: () => void }[] = []
  db.onChanges(changes => {
    routes.update(changes)
    for (const { table, listener } of watchers) {
      if (changes.some(change => tableOf(change) === table)) listener()
    }
  })
  db.onReset(done => {
    inSlices(routes.reset(db.rows), () => {
      for (const { listener } of watchers) listener()
      done()
    })
  })
  return (table, listener) => void watchers.push({ table, listener })
}

function tableOf(change: Change): string {
  return change.kind === 'table' ? change.id : `${change.kind}s`
}

/** The first node of a new cluster. */
export function firstIdentity(): Identity {
  return { clusterId: randomUUID(), nodeId: 1, uuid: randomUUID() }
}

/** A group of one has nobody to send to. */
const nobody: Network = {
  send: () => undefined,
  sendSnapshot: (_message, done) => done(false),
}

/** Lookups by id are answered from memory, because a query takes SQLite's locks. */
function localState(db: StateDb, routes: RouteTable, group: Group): LocalState {
  return {
    ...queriesOf(db.rows),
    app: id => routes.appById(id),
    fn: id => routes.fnById(id)?.fn,
    trigger: id => routes.triggerById(id),
    addressClash: (trigger, ignoredIds) => routes.addressClash(trigger, ignoredIds),
    clusterVersion: () => db.clusterVersion,
    nextNodeId: () => db.nextNodeId,
    async proposeHere(command) {
      const { index, result } = await group.propose(encodeCommand(command, db.clusterVersion))
      // The state machine is `StateDb`, whose results are outcomes.
      return { index, outcome: result as Outcome }
    },
  }
}
