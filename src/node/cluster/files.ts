import type { TimerClock } from '../../base/clock.ts'
import { FndError } from '../../base/errors.ts'
import type { Logger } from '../../base/log.ts'
import { bodyKind, ReplicatedBodies } from '../../cluster/files/bodies.ts'
import { bundleKind, ReplicatedBundles } from '../../cluster/files/bundles.ts'
import { watchDamage } from '../../cluster/files/damage.ts'
import { FileGate } from '../../cluster/files/gate.ts'
import type { FileKind } from '../../cluster/files/kind.ts'
import { FileMonitor } from '../../cluster/files/monitor.ts'
import { filesOfCommand, filesOfQueueCommand } from '../../cluster/files/references.ts'
import { FileReplicator } from '../../cluster/files/replicator.ts'
import { Scrub } from '../../cluster/files/scrub.ts'
import { Survey } from '../../cluster/files/survey.ts'
import { until } from '../../cluster/forward.ts'
import type { PeerHandlerRegistry } from '../../cluster/link/handlers.ts'
import type { Peers } from '../../cluster/link/types.ts'
import type { FilesPort } from '../../cluster/members/ports.ts'
import type { DamageReports } from '../../health/damage.ts'
import { DiskSpace } from '../../health/disk.ts'
import { fnIdOf } from '../../queue/envelope.ts'
import { freeBytesMin } from '../../store/bundles/trees/trees.ts'
import type { Store } from '../../store/replica.ts'

export interface FilesNodeDeps {
  readonly clock: TimerClock
  readonly dataDir: string
  readonly store: Store
  readonly peers: Peers
  readonly handlers: PeerHandlerRegistry
  readonly damage: DamageReports
  readonly log: Logger
}

export interface FilesNode extends AsyncDisposable {
  readonly bundles: ReplicatedBundles
  readonly bodies: ReplicatedBodies
  readonly monitor: FileMonitor
  readonly forMembers: FilesPort
  /** On the leader: these propose a command once its files are on a majority of the voters. */
  readonly propose: Store['state']['proposeLocally']
  readonly proposeQueued: Store['queue']['propose']
}

export function openFiles(deps: FilesNodeDeps): FilesNode {
  const { clock, dataDir, store, peers, handlers, damage: reports, log } = deps
  const { member, queue, state } = store
  const { nodeId } = store.identity
  const opened = new AsyncDisposableStack()
  const status = () => member.status()
  const whenApplied = (index: number, timeoutMs: number) =>
    until(clock, member, () => member.appliedIndex >= index, timeoutMs)
  const disk = new DiskSpace(dataDir, clock)
  const replicators: FileReplicator[] = []
  const replicate = (kind: FileKind) => {
    const deps = { clock, nodeId, peers, log, conf: () => status().confState }
    const replicator = opened.use(new FileReplicator(withDiskCheck(kind, disk), deps))
    handlers.register(replicator.handlers)
    replicators.push(replicator)
    return replicator
  }

  const references = { all: store.referencedBundles, functionsOf: store.functionsOfBundle }
  const bundles = replicate(bundleKind(store.bundles, references))
  const bodies = replicate(bodyKind(queue, lane => functionName(store, fnIdOf(lane))))
  const redeploy = 'deploy the same code again'
  opened.use(watchDamage({ name: 'bundle', replicator: bundles, reports, remedy: redeploy }))
  const drop = 'cancel or drop the call that the warning files-missing names, with fnd calls'
  opened.use(watchDamage({ name: 'body', replicator: bodies, reports, remedy: drop }))

  const survey = new Survey({
    clock,
    nodeId,
    replicators,
    peers,
    whenApplied,
    appliedIndex: () => member.appliedIndex,
    sendCommitIndex: () => member.sendCommitIndex(),
  })
  const kinds = replicators.map(({ kind }) => kind)
  opened.use(new Scrub(kinds))
  const nameOf = (id: number) => `${state.node(id)?.name ?? '?'} (node ${id})`
  const monitor = opened.use(new FileMonitor({ clock, survey, kinds, status, nameOf, log }))
  const gate = new FileGate({
    clock,
    status,
    whenApplied,
    replicators,
    census: () => monitor.census(),
    recheck: ids => survey.census(ids),
  })
  handlers.register({ calls: survey.calls })
  return {
    bundles: new ReplicatedBundles(store.bundles, bundles),
    bodies: new ReplicatedBodies(queue.bodies, bodies),
    monitor,
    forMembers: {
      change: guarded => gate.change(guarded),
      missingOn: id => monitor.missingOn(id),
      lost: () => monitor.lost(),
    },
    propose(command) {
      const files = filesOfCommand(command)
      if (files.length === 0) return state.proposeLocally(command)
      return gate.write(files, () => state.proposeLocally(command))
    },
    proposeQueued(command) {
      const files = filesOfQueueCommand(command)
      if (files.length === 0) return queue.propose(command)
      return gate.write(files, () => queue.propose(command))
    },
    [Symbol.asyncDispose]: () => opened.disposeAsync(),
  }
}

function withDiskCheck(kind: FileKind, disk: DiskSpace): FileKind {
  return {
    ...kind,
    async store(hash, content) {
      if (disk.freeBytes() < freeBytesMin + content.bytes) throw new FndError('disk-full')
      return kind.store(hash, content)
    },
  }
}

function functionName({ routes }: Store, fnId: string): string {
  const route = routes.fnById(fnId)
  return route === undefined ? fnId : `${route.app.name}/${route.fn.name}`
}
