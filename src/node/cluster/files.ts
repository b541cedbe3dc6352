import { FndError } from '../../base/errors.ts'
import type { Logger } from '../../base/log.ts'
import type { TimerClock } from '../../base/time/clock.ts'
import { bodyKind, ReplicatedBodies } from '../../cluster/files/bodies.ts'
import { bundleKind, ReplicatedBundles } from '../../cluster/files/bundles.ts'
import { type FileControl, openFileControl } from '../../cluster/files/control.ts'
import { watchDamage } from '../../cluster/files/damage.ts'
import type { FileKind } from '../../cluster/files/kind.ts'
import { Packs } from '../../cluster/files/packs.ts'
import { FileReplicator } from '../../cluster/files/replicator.ts'
import { Scrub } from '../../cluster/files/scrub.ts'
import type { PeerHandlerRegistry } from '../../cluster/link/handlers.ts'
import type { Peers } from '../../cluster/link/types.ts'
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

export interface FilesNode extends FileControl, AsyncDisposable {
  readonly bundles: ReplicatedBundles
  readonly bodies: ReplicatedBodies
  readonly packs: Packs
}

export function openFiles(deps: FilesNodeDeps): FilesNode {
  const { clock, dataDir, store, peers, handlers, damage: reports, log } = deps
  const { member, queue } = store
  const { nodeId } = store.identity
  const opened = new AsyncDisposableStack()
  const disk = new DiskSpace(dataDir, clock)
  const replicators: FileReplicator[] = []
  const replicate = (kind: FileKind) => {
    const deps = { clock, nodeId, peers, log, conf: () => member.status().confState }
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

  const packs = opened.use(new Packs(dataDir, store.state, replicate))
  const remedy = 'take a new snapshot with fnd volumes snapshot'
  opened.use(watchDamage({ name: 'pack', replicator: packs.replicator, reports, remedy }))
  opened.use(new Scrub(replicators.map(({ kind }) => kind)))
  const control = openFileControl({ ...deps, nodeId, replicators })
  opened.use(control.monitor)
  return {
    bundles: new ReplicatedBundles(store.bundles, bundles),
    bodies: new ReplicatedBodies(queue.bodies, bodies),
    packs,
    ...control,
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
