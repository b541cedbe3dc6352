/** Connects kept containers and saved databases to the cluster's state. */

import { ignoreOperational } from '../base/errors.ts'
import type { Logger } from '../base/log.ts'
import type { KeepPolicy } from '../exec/docker/kept/kept-containers.ts'
import { CrashFiles, type DescriptorStore } from '../exec/service/crash-files.ts'
import type { ServiceRecords } from '../exec/service/records.ts'
import type { Specs } from '../exec/specs/specs.ts'
import { withoutRollout } from '../model/deploys/rollout.ts'
import { instanceCountOf } from '../model/network/private-ports.ts'
import { keepsContainer } from '../model/services/kept-container.ts'
import { volumeSettings } from '../model/volumes/volume-settings.ts'
import type { LazyVolumes } from '../volumes/lazy-volumes.ts'
import { SavedDatabases } from '../volumes/outside/saved-databases.ts'
import type { ClusterNode } from './cluster/cluster.ts'

interface LeftFilesDeps {
  readonly cluster: ClusterNode
  readonly log: Logger
  readonly config: { readonly dataDir: string }
  readonly descriptors: DescriptorStore | undefined
}

interface OpenedSavedDatabases extends Disposable {
  connect(records: ServiceRecords): void
}

/** Saves what a crash has left, so call it before the process driver opens. */
export async function openSavedDatabases(deps: LeftFilesDeps): Promise<OpenedSavedDatabases> {
  const { cluster, log, config, descriptors } = deps
  const saved = new SavedDatabases({
    dataDir: config.dataDir,
    clock: cluster.clock,
    log,
    volumePathsOf: fnId => volumeSettings(cluster.store.routes.fnById(fnId)?.fn.annotations).paths,
  })
  const crashFiles = new CrashFiles({
    dataDir: config.dataDir,
    store: descriptors,
    onError: ({ appName: app, fnName: fn }, err) =>
      log.warn({ app, fn, err }, 'a database outside a volume would not outlast a crash of fnd'),
  })
  await crashFiles.recover(files => saved.saveAfterCrash(files))
  cluster.problems.add(() => saved.warnings())
  return {
    connect(records) {
      records.saveLeftFiles = files => saved.save(files)
      records.keepThroughCrash = (files, scratch) => crashFiles.keep(files, scratch)
    },
    [Symbol.dispose]: () => saved[Symbol.dispose](),
  }
}

export function keepPolicyOf(cluster: ClusterNode, specs: Specs, volumes: LazyVolumes): KeepPolicy {
  return {
    wantedOf(fnId) {
      const route = cluster.store.routes.fnById(fnId)
      if (route === undefined || !keepsContainer(route.fn)) return undefined
      // A volume that has no home yet has the home 0.
      if (![undefined, 0, cluster.nodeId].includes(volumes.homeOf(route))) return undefined
      const definitions = [route, withoutRollout(route)].map(one => specs.of(one).definition)
      return { definitions, count: instanceCountOf(route.fn) }
    },
    async catchUp() {
      const caughtUp = cluster.readBarrier.linearize().then(() => true)
      return (await caughtUp.catch(ignoreOperational)) === true
    },
  }
}
