import type { DockerConfig } from '../../config/docker.ts'
import type { FnSpec, Isolation, IsolationMeasure } from '../driver.ts'
import { openFilesMaxFor } from '../instances/open-files.ts'
import { type ContainerLimits, isOldRoute } from './container/container-spec.ts'
import type { EngineFacts } from './daemon/engine.ts'
import { pidsLimitOf } from './service/limits.ts'

export interface ContainerFacts {
  readonly config: DockerConfig
  readonly limits: ContainerLimits
  /** Whether the socket directory is a size-limited tmpfs. */
  readonly hasSmallIofs: boolean
  /** Undefined until the daemon has responded. */
  readonly daemon: EngineFacts | undefined
  readonly spec: FnSpec | undefined
}

function byDaemon(
  name: string,
  isOffered: boolean | undefined,
  note: string,
  gap: string,
): IsolationMeasure {
  return isOffered === false ? { name, enforced: false, note: gap } : { name, enforced: true, note }
}

function cgroupMeasures(daemon: EngineFacts | undefined, pidsMax: number): IsolationMeasure[] {
  return [
    byDaemon(
      'process-count',
      daemon?.hasPidsLimits,
      `at most ${pidsMax} processes and threads`,
      'no limit, because the daemon lacks the cgroup controller pids',
    ),
    byDaemon(
      'memory',
      daemon?.hasMemoryLimits,
      'by the kernel, in a cgroup',
      'no limit, because the daemon lacks the cgroup controller memory',
    ),
    byDaemon(
      'cpu',
      daemon?.hasCpuWeights,
      "apps have about equal weights, divided among each app's containers",
      'a busy app can slow down others, because the daemon offers no CPU weights',
    ),
  ]
}

/** Describes a container's isolation for `fnd doctor`, with the same names as for processes. */
export function containerIsolation(facts: ContainerFacts): Isolation {
  const { config, limits, daemon, spec } = facts
  const isIron = spec?.dialect === 'iron'
  const isRoute = spec !== undefined && isOldRoute(spec)
  const isService = spec?.isService === true
  const isConfined =
    config.isRootForbidden || !(config.isPrivileged || isIron || isRoute || isService)
  const pidsMax = isService ? pidsLimitOf(spec.service ?? {}, config) : limits.pidsMax
  const isReadOnly = !config.isRootWritable && !isIron && !isService
  const setting = isRoute ? 'fnd.io/route' : 'FND_DISABLE_UNPRIVILEGED_CONTAINERS'
  const why = isIron ? 'fnd.io/dialect is iron' : `${setting} is set`
  const ofServices =
    spec === undefined && !config.isRootForbidden
      ? '; web services may be root, unless FND_FORBID_CONTAINER_ROOT is set'
      : ''
  const measure = (name: string, enforced: boolean, note: string): IsolationMeasure => ({
    name,
    enforced,
    note,
  })
  return {
    level: 'namespaces',
    measures: [
      measure(
        'filesystem',
        isReadOnly,
        isReadOnly ? "the image's own root, read-only" : 'its root is writable',
      ),
      isService
        ? measure('tmp-size', false, 'its /tmp counts towards --disk, which is polled')
        : measure(
            'tmp-size',
            facts.hasSmallIofs,
            facts.hasSmallIofs
              ? `${limits.tmpBytesMax} bytes in /tmp`
              : `${limits.tmpBytesMax} bytes in /tmp; the directory for its socket has no limit`,
          ),
      isService
        ? measure('uid', isConfined, `the image's user, ${isConfined ? 'never' : 'possibly'} root`)
        : measure('uid', isConfined, isConfined ? `uid 1000, no capabilities${ofServices}` : why),
      measure('pids', true, 'sees and signals only its own processes'),
      ...cgroupMeasures(daemon, pidsMax),
      measure(
        'open-files',
        true,
        `at most ${openFilesMaxFor(spec ?? {}, limits.openFilesMax)} descriptors`,
      ),
      measure(
        'no-new-privileges',
        isConfined || isService,
        isConfined || isService ? 'setuid programs give no privileges' : why,
      ),
      byDaemon(
        'system-calls',
        daemon?.hasSeccomp,
        "Docker's own seccomp filter",
        'the daemon has no seccomp filter, or its seccomp-profile is unconfined',
      ),
      measure('left-behind', true, 'all its processes are killed when it exits'),
      measure(
        'network',
        true,
        spec?.network === 'none' ? 'no network at all' : 'a network of its own behind Docker',
      ),
    ],
  }
}
