/** Registers the problems of the host: its disk, and whether it can run and isolate functions. */

import type { Logger } from '../base/log.ts'
import * as is from '../base/shape.ts'
import { inHead, nothing } from '../cluster/link/formats.ts'
import type { PeerHandlerRegistry } from '../cluster/link/handlers.ts'
import { PeerMethod } from '../cluster/link/peer-method.ts'
import type { ClusterParts } from '../cluster/parts.ts'
import type { Config } from '../config/config.ts'
import type { ExecParts } from '../exec/parts.ts'
import { DiskWatch } from '../exec/service/disk-use.ts'
import { type Check, checksOf } from '../health/checks.ts'
import { type DiskSpace, diskProblems } from '../health/disk.ts'
import { fileSystemCheck, mountProblems } from '../health/file-system.ts'
import type { Warning } from '../model/warnings/health.ts'
import { btrfsChecks } from './btrfs-checks.ts'
import { dockerCheck } from './ready-checks.ts'

export interface HostDeps {
  readonly config: Config
  readonly cluster: ClusterParts
  readonly handlers: PeerHandlerRegistry
  readonly exec: ExecParts
  readonly disk: DiskSpace
  readonly log: Logger
}

const isolationMethod = new PeerMethod('node.requires-isolation', {
  request: nothing({}),
  response: inHead(is.boolean),
})

/** Returns a function that runs the matching checks of `fnd doctor`. */
export function watchHost(deps: HostDeps): () => Promise<Check[]> {
  const { config, cluster, handlers, exec, disk } = deps
  const { problems, store } = cluster
  const ofDisk = () => diskProblems(disk.usage(), config.dataDir, store.member.isDiskFull)
  problems.add(ofDisk)
  problems.add(() => dockerProblems(exec))
  problems.addSlow(async () => mountProblems(config.dataDir))
  const serviceDisks = new DiskWatch(() => exec.driver.runningServices())
  problems.addSlow(() => serviceDisks.measure().then(() => []))
  problems.add(() => serviceDisks.warnings())
  const functions = problems.addSlow(() => functionProblems(deps))
  handlers.register({ calls: isolationMethod.serve(() => config.exec.isIsolationRequired) })
  if (exec.driver.isolation().level !== 'namespaces')
    problems.addSlow(() => isolationProblems(deps))
  return async () => {
    await problems.refresh(0)
    const free = `${Math.floor(disk.freeBytes() / 2 ** 20)} MB free in ${config.dataDir}`
    const shown = [
      'functions-cannot-start',
      'functions-unchecked',
      'disk-full',
      'disk-low',
      'docker-unreachable',
    ]
    // Problems that name their own nodes are the cluster's, not this host's.
    const others = problems.list().filter(one => !shown.includes(one.code) && !one.nodes)
    return [
      ...checksOf('function', functions.found, 'a test function started and responded'),
      ...checksOf('disk', ofDisk(), free),
      fileSystemCheck(config.dataDir),
      ...btrfsChecks(config.dataDir, store.state.volumes()),
      ...others.flatMap(problem => checksOf(problem.code, [problem], '')),
    ]
  }
}

async function functionProblems({ exec, log }: HostDeps): Promise<Warning[]> {
  try {
    await exec.probe.run(exec.driver)
    return []
  } catch (cause) {
    const { code, message: reason } = cause as Error & { code?: string }
    if (code === 'shutting-down') return []
    if (code === 'disk-full') {
      const message = 'the built-in test function could not be stored, because the disk is full'
      return [{ code: 'functions-unchecked', message, hint: 'free space in the data directory' }]
    }
    log.error({ reason }, 'the built-in test function failed: functions cannot start')
    return [
      {
        code: 'functions-cannot-start',
        message: `functions cannot start; the built-in test function failed: ${reason}`,
        hint:
          'run fnd doctor on that node; check the permissions, mount options and free space of ' +
          'its data directory and the limits of its service, then restart fnd',
      },
    ]
  }
}

function dockerProblems(exec: ExecParts): Warning[] {
  const check = dockerCheck(exec)
  if (check.ok) return []
  const message = `containers cannot start: ${check.reason}`
  return [{ code: 'docker-unreachable', message, hint: 'start the daemon, or set DOCKER_HOST' }]
}

/** Warns if a peer requires isolation and this node lacks it, because that peer forwards calls. */
async function isolationProblems({ cluster, exec }: HostDeps): Promise<Warning[]> {
  const { responses } = await isolationMethod.gather(cluster.peers, undefined)
  const names = responses
    .filter(({ value }) => value)
    .map(({ node }) => cluster.state.node(node)?.name ?? `node ${node}`)
  if (names.length === 0) return []
  return [
    {
      code: 'isolation-missing',
      message: `apps run without isolation, although FND_REQUIRE_ISOLATION is set on ${names.join(', ')}`,
      hint: `${exec.driver.isolationHint()}; until then, drain this node (fnd nodes drain)`,
    },
  ]
}
