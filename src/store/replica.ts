/**
 * The store keeps what all nodes share. A change is first an entry in the Raft log. Once it is
 * committed, every node applies it to one of three state machines: the state, the queue or Redis.
 * Only the log is flushed before an acknowledgement; after a crash, the machines replay what they
 * lack. Calls read none of them, but a table of routes in memory that follows the state. Code and
 * long bodies are too large for the log, and are files beside it.
 *
 * Opens this node's replica: its rows, routes, bundles and queue, and the Raft member behind them.
 *
 * <data>/lock.db     one fnd per directory        <data>/store/state.db  SQLite
 * <data>/bundles/    code                         <data>/store/log.mdb   LMDB: log, hard state
 * <data>/bodies/     long bodies of calls         <data>/store/queue.mdb LMDB: calls
 *                                                 <data>/store/redis.mdb LMDB: Redis rows
 */

import { randomInt, randomUUID } from 'node:crypto'
import { join, resolve } from 'node:path'
import { makeDir } from '../base/files/fsync.ts'
import type { ConfState } from '../raft/core/types.ts'
import { isOnlyVoter } from '../raft/core/voters.ts'
import { Member } from '../raft/driver.ts'
import { Group } from '../raft/group.ts'
import type { MemberLimits } from '../raft/member-options.ts'
import { type DriverObserver, noObserver } from '../raft/observer.ts'
import type { Identity, Network } from '../raft/ports.ts'
import { criticalScheduler } from '../raft/scheduler.ts'
import { Bundles } from './bundles/bundles.ts'
import { CheckedMachine } from './damage/checked-machine.ts'
import { refusalOf } from './damage/damage.ts'
import type { Quarantine } from './damage/quarantine.ts'
import { Scrubber } from './damage/scrub.ts'
import { describeRow } from './damage/state-check.ts'
import { isDeletion } from './deletions.ts'
import { prepareMappedFiles } from './disk/btrfs.ts'
import { checkStructure } from './disk/lmdb-structure.ts'
import { DataLock } from './disk/lock.ts'
import { repairModes } from './disk/modes.ts'
import { DiskThread } from './disk/thread-client.ts'
import { ballastBytesOf } from './disk/volume-space.ts'
import { JournaledLog } from './log/log.ts'
import type { Machines } from './machine.ts'
import { type OpenMachines, openMachines } from './open-machines.ts'
import { Bodies } from './queue/bodies.ts'
import { Queue } from './queue/queue.ts'
import type { RedisFile } from './redis/file.ts'
import { checkNoUnfinishedRestore } from './snapshot/restore.ts'
import { Snapshots } from './snapshot/snapshots.ts'
import { Staging } from './snapshot/staging.ts'
import type { Outcome } from './state/applied.ts'
import { encodeCommand } from './state/codec.ts'
import type { StateDb } from './state/db.ts'
import { queriesOf } from './state/kinds.ts'
import { functionsOfBundle, imagesSql, referencedBundles } from './state/references.ts'
import { RouteTable } from './state/routing/routes.ts'
import { VersionRoutes } from './state/routing/version-routes.ts'
import type { LocalState } from './state/state.ts'
import { subscribeViews } from './state/views.ts'

export interface StoreOptions {
  readonly dataDir: string
  /** Called once on a disk failure or a bug. The process must exit. */
  readonly onFatal: (error: Error) => void
  /** Changes get `disk-full` while the filesystem has less free space than this. */
  readonly freeBytesMin?: number
  /** The size of each journal file, always the same for one directory; see JournaledLog. */
  readonly journalBytes?: number
  readonly limits?: Partial<MemberLimits>
  /**
   * Provides this node's identity; called, under the directory lock, only if there is no log yet.
   * Defaults to the first node of a new cluster.
   */
  readonly identity?: (dataDir: string) => Promise<Identity>
  readonly observer?: DriverObserver
  /** Called under the directory lock. If it returns true, all pages of LMDB are checked first. */
  readonly mayHaveCrashed?: (dataDir: string) => boolean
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
  readonly redis: RedisFile
  /** The disk's free space beyond the reserve for deletions. Below 0 it counts as full. */
  spareBytes(): number
  readonly routes: RouteTable
  readonly versions: VersionRoutes
  readonly bundles: Bundles
  /** Hashes of the bundles that functions and their kept versions run. */
  referencedBundles(): ReadonlySet<string>
  /** The functions, as `app/function`, whose calls go to this bundle. */
  functionsOfBundle(hash: string): readonly string[]
  /** The state machines; only the member applies entries to them. */
  readonly machine: Machines
  readonly checked: CheckedMachine
  readonly scrubber: Scrubber
  readonly quarantine: Quarantine
  readonly member: Member
  readonly group: Group
  readonly snapshots: Snapshots
  readonly staging: Staging
  /**
   * Starts the Raft member. Resolves once all entries known to be committed are applied, so that
   * the node serves nothing older than before it stopped. It does not wait for a full disk. A
   * group of one needs no network.
   */
  start(network?: Network): Promise<void>
  status(): StoreStatus
  /** Subscribes to changes of node rows, reported in the turn in which they are applied. */
  onNodes(listener: () => void): void
  /** Subscribes to changes of a table. The listener is also called after a snapshot install. */
  onTable(table: string, listener: () => void): void
}

const freeBytesMinDefault = 64 * 1024 * 1024
const startMsMax = 1000

/** Throws `StartError` if the directory is in use, corrupt, or from a newer version. */
export async function openStore(options: StoreOptions): Promise<Store> {
  const dataDir = resolve(options.dataDir)
  const freeBytesMin = options.freeBytesMin ?? freeBytesMinDefault
  // Functions on hosts without namespaces reach their own bundle through it, but cannot list it.
  await makeDir(dataDir, 0o711)
  await using opening = new AsyncDisposableStack()
  opening.use(new DataLock(dataDir))
  checkNoUnfinishedRestore(dataDir)
  repairModes(dataDir)
  const storeDir = join(dataDir, 'store')
  await makeDir(storeDir, 0o700)
  prepareMappedFiles(storeDir)
  const checksAllPages = options.mayHaveCrashed?.(dataDir) === true
  if (checksAllPages) checkStructure(join(storeDir, 'log.mdb'))
  const log = await JournaledLog.open({
    dir: storeDir,
    identity: () => options.identity?.(dataDir) ?? firstIdentity(),
    freeBytesMin,
    ballastBytes: () => ballastBytesOf(dataDir),
    isDeletion,
    ...(options.journalBytes === undefined ? {} : { journalBytes: options.journalBytes }),
  })
  opening.defer(() => log.close())
  const database = join(storeDir, 'state.db')
  const stagedDir = join(storeDir, 'staged')
  const thread = opening.use(new DiskThread())
  const staging = new Staging({ dir: stagedDir, keep: log.installing, freeBytesMin, thread })
  const machines = opening.use(await openMachines({ dataDir, log, thread, checksAllPages }))
  const { db, queue, redis, machine, quarantine } = machines
  const scrubber = new Scrubber({ database, db, files: [queue, redis], quarantine, thread })
  opening.defer(() => scrubber.suspend())
  const checked = new CheckedMachine(machine, scrubber)
  const snapshots = snapshotsOf(storeDir, machines, { scrubber, freeBytesMin, thread })
  const member = new Member({
    log,
    machine: checked,
    expectsRoom: () => ballastBytesOf(dataDir) > 0,
    scheduler: criticalScheduler,
    observer: options.observer ?? noObserver,
    random: n => randomInt(n),
    onFatal: options.onFatal,
    ...(options.limits === undefined ? {} : { limits: options.limits }),
  })
  const group = new Group(member)
  opening.defer(() => group.close())
  const { afterApply } = machine
  redis.db.afterApply = afterApply
  const clusterVersion = () => db.clusterVersion
  const fileBytes = () => queue.bytes
  const bodies = opening.use(new Bodies(join(dataDir, 'bodies'), hash => queue.hasFile(hash)))
  const calls = new Queue({ db: queue.db, group, clusterVersion, fileBytes, bodies, afterApply })
  const bundles = opening.use(new Bundles(join(dataDir, 'bundles')))
  const views = viewsOf(machines, group)
  const resources = opening.move()
  return {
    identity: log.identity,
    ...views,
    queue: calls,
    redis,
    spareBytes: () => log.spareBytes(),
    bundles,
    machine,
    checked,
    scrubber,
    quarantine,
    member,
    group,
    snapshots,
    staging,
    start: (network = noNetwork) => startMember(member, network, log, db.confState),
    status: () => statusOf(member, log, machine),
    // Closes in reverse order of opening, so the lock is released last.
    [Symbol.asyncDispose]: () => resources.disposeAsync(),
  }
}

function snapshotsOf(
  storeDir: string,
  { db, queue, redis }: OpenMachines,
  { scrubber, ...options }: { scrubber: Scrubber; freeBytesMin: number; thread: DiskThread },
): Snapshots {
  const [database, dir] = [join(storeDir, 'state.db'), join(storeDir, 'snapshots')]
  const [settle, verify] = [() => db.settle(), () => scrubber.verify()]
  return new Snapshots({ ...options, database, dir, settle, verify, queue, redis })
}

/** Builds the interfaces through which the rest of fnd reads rows and subscribes to changes. */
export function viewsOf(
  { db, machine, quarantine }: Pick<OpenMachines, 'db' | 'machine' | 'quarantine'>,
  group: Group,
) {
  const routes = new RouteTable(quarantine.blank(db.rows))
  // The start has verified the rows that the routes were made from.
  db.onDamage(row => quarantine.add(describeRow(db.rows, row)))
  const state = localState(db, routes, group, quarantine)
  const onTable = subscribeViews(db, routes, machine, quarantine)
  const versions = new VersionRoutes(routes, state)
  onTable('versions', () => versions.readShares())
  return {
    routes,
    state,
    versions,
    onTable,
    onNodes: (listener: () => void) => onTable('nodes', listener),
    referencedBundles: () => new Set(referencedBundles(db.rows.all(imagesSql))),
    functionsOfBundle: (hash: string) => functionsOfBundle(db.rows, hash),
  }
}

function statusOf(member: Member, log: JournaledLog, machine: Machines): StoreStatus {
  const { role, term, lastIndex, commit } = member.status()
  const { clusterId, nodeId, uuid } = log.identity
  return {
    role: role === 'pre-candidate' ? 'candidate' : role,
    term,
    lastIndex,
    firstIndex: log.firstIndex,
    commitIndex: commit,
    appliedIndex: machine.appliedIndex,
    clusterId,
    nodeId,
    uuid,
    stateHash: machine.hash,
  }
}

function startMember(
  member: Member,
  network: Network,
  log: JournaledLog,
  confState: ConfState,
): Promise<void> {
  // Every entry in a sole voter's log is committed, or is about to be.
  const isSoleVoter = isOnlyVoter(confState, log.identity.nodeId)
  const index = isSoleVoter ? log.lastIndex : member.commit
  member.start(network)
  return new Promise(resolve => {
    const timer = setTimeout(resolve, startMsMax)
    member.whenApplied(index, () => {
      clearTimeout(timer)
      resolve()
    })
  })
}

/** The first node of a new cluster. */
function firstIdentity(): Identity {
  return { clusterId: randomUUID(), nodeId: 1, uuid: randomUUID() }
}

/** The network of a single-member group. */
export const noNetwork: Network = {
  send: () => undefined,
  sendSnapshot: (_message, done) => done(false),
}

/** Lookups by id are served from memory, because a query takes SQLite's locks. */
function localState(
  db: StateDb,
  routes: RouteTable,
  group: Group,
  quarantine: Quarantine,
): LocalState {
  return {
    ...queriesOf(quarantine.guard(db.rows)),
    app(id) {
      quarantine.throwIfDamaged(id)
      return routes.appById(id)
    },
    fn(id) {
      quarantine.throwIfDamaged('', id)
      return routes.fnById(id)?.fn
    },
    trigger: id => routes.triggerById(id),
    addressClash: (trigger, ignoredIds) => routes.addressClash(trigger, ignoredIds),
    triggersAtHost: name => routes.triggersAtHost(name),
    appNames: () => routes.appNames(),
    appsMarkedWith: key => routes.appsMarkedWith(key),
    hostNames: () => routes.hostNames(),
    // After a snapshot, the database is ahead of the routes until they have been reloaded.
    clusterVersion: () => routes.clusterVersion,
    nextNodeId: () => db.nextNodeId,
    async proposeLocally(command) {
      const { index, result } = await group.propose(encodeCommand(command, db.clusterVersion))
      // The state machine is `StateDb`, whose results are outcomes.
      const outcome = result as Outcome
      const damage = outcome?.ok && outcome.object && quarantine.damageOfObject(outcome.object.id)
      if (damage) throw refusalOf(damage)
      return { index, outcome }
    },
  }
}
