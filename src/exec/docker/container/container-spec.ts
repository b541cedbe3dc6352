/**
 * Builds the Docker options of a function's container, as Fn sets them. Pure. KernelMemory and
 * swappiness are omitted on purpose, because cgroup v2 and newer runtimes refuse them.
 */

import { resolve } from 'node:path'
import type { ContainerCreateOptions, HostConfig } from 'dockerode'
import { mebibyte } from '../../../base/parse/size.ts'
import type { DockerConfig } from '../../../config/docker.ts'
import { servicePidsFactor } from '../../../config/service-limits.ts'
import type { FilePermissions } from '../../../model/images/file-modes.ts'
import { keptCapabilities } from '../../../model/services/capabilities.ts'
import { hostNameOf } from '../../../model/services/stateful.ts'
import type { FnSpec, StartSpec } from '../../driver.ts'
import { cpuPeriodUs, cpuQuotaUs } from '../../host/cpu-quota.ts'
import { openFilesMaxFor } from '../../instances/open-files.ts'
import { policyOf } from '../../policy.ts'
import type { EngineFacts } from '../daemon/engine.ts'
import { type FileRoots, fileBindsOf } from '../files/container-files.ts'
import type { ServiceLimits } from '../service/limits.ts'

export const nodeLabel = 'fnd.io/node'
export const instanceLabel = 'fnd.io/instance'
export const fnLabel = 'fnd.io/fn-id'
/** Where a function finds the directory for its socket. */
export const iofsTarget = '/tmp/iofs'

export interface ContainerLimits {
  readonly pidsMax: number
  readonly openFilesMax: number
  readonly tmpBytesMax: number
}

export interface ContainerPlan {
  readonly spec: StartSpec
  /** Equals the instance's id, unless the instance has several containers. */
  readonly containerId: string
  /** The node that owns the container. */
  readonly nodeId: string
  /** An image's id or reference. */
  readonly image: string
  readonly env: Readonly<Record<string, string>>
  /** The socket directory as the daemon sees it; undefined for the stdio formats. */
  readonly iofsSource: string | undefined
  /** Docker's NetworkMode. */
  readonly network: string
  readonly config: DockerConfig
  readonly limits: ContainerLimits
  readonly daemon: Pick<EngineFacts, 'isPodman' | 'hasSelinux' | 'hasCpuWeights'>
  /**
   * RLIMIT_NPROC, if it must be set: podman otherwise uses the kernel's maximum, which not
   * every root may set. It counts the processes of a user on the host, so it limits no container.
   */
  readonly userProcessesMax: number | undefined
  readonly cpuShares?: number | undefined
  /** The image's working directory, to which the paths of a volume are relative. */
  readonly workingDir?: string | undefined
  readonly service?: ServicePlan | undefined
  /** Where the mounted files of a service are. */
  readonly fileRoots?: FileRoots
}

/** How the container of a web service differs from that of a function. */
export interface ServicePlan {
  /**
   * `web` or the name of a worker. Undefined for a command that runs once, and so does not outlive
   * fnd.
   */
  readonly process: string | undefined
  /** Empty for the image's own command. */
  readonly command: Pick<ContainerCreateOptions, 'Entrypoint' | 'Cmd'>
  /** Replaces the image's user. */
  readonly user: string | undefined
  /** Undefined if root owns all mounted files, with the default modes. */
  readonly filePermissions?: FilePermissions | undefined
  /** The command and init that fnd 0.6.0 would have used, so that its containers are adopted. */
  readonly asReleased?: Pick<ServicePlan, 'command' | 'needsInit'>
  readonly stopSignal: string
  readonly openFilesMax: number
  readonly needsInit: boolean
  /** Replaces the limits of `createOptions`. Does not affect whether a container is adopted. */
  readonly limits?: ServiceLimits
  /** Variables of the image that the container does not get. */
  readonly unsetVariables?: readonly string[] | undefined
  /** Whether the service's settings ask for a terminal and an open stdin. Neither gets input. */
  readonly hasTerminal?: boolean | undefined
  readonly keepsStdinOpen?: boolean | undefined
  /** Set for a one-off command. */
  readonly input: 'pipe' | 'terminal' | undefined
}

const dockerShmMb = 64

export const containerUid = 1000

/** Without root, fnd can read a volume's files only if they are its own. */
function uidOf({ mount }: StartSpec): number {
  return mount?.uid ?? containerUid
}

function containerName(containerId: string): string {
  return `fnd-${containerId.toLowerCase()}`
}

/**
 * The name of a service's container. `createOptions` keeps the name of earlier releases, because
 * its hash decides on an adoption. The last characters of an id are a counter with a random start.
 */
export function readableNameOf({ spec, env, containerId }: ContainerPlan): string {
  const suffix = containerId.replace(/^\w{18}(?=\w{8})/, '')
  return ['fnd', spec.appName, spec.fnName, env.FND_PROCESS, suffix]
    .filter(part => part !== undefined)
    .join('-')
    .replace(/[^\w.-]/g, '-')
    .toLowerCase()
}

/** The labels of every container of this node: fnd's own and the operator's. */
export function labelsOf(
  nodeId: string,
  containerId: string,
  labelTag: string,
): Record<string, string> {
  const fnLabels = { 'fn-agent-classifier': labelTag, 'fn-agent-instance': nodeId }
  return {
    [nodeLabel]: nodeId,
    [instanceLabel]: containerId,
    ...(labelTag === '' ? {} : fnLabels),
  }
}

/** Whether the container runs as uid 1000 without capabilities, whatever user its image names. */
export function isConfined(spec: FnSpec, config: DockerConfig): boolean {
  if (spec.isService) return false
  if (config.isRootForbidden) return true
  // Both servers of API v1 ran containers as the image's user.
  return !config.isPrivileged && spec.dialect !== 'iron' && !isOldRoute(spec)
}

export function isOldRoute({ route, format }: FnSpec): boolean {
  return route?.path !== undefined && format !== 'http-stream'
}

/** Undefined for a container that may have any name. */
export function fixedHostNameOf({ spec, env }: Pick<ContainerPlan, 'spec' | 'env'>) {
  const { hostName, runsOnce } = spec.service ?? {}
  // Workers and `fnd exec` keep their own host names, so that for them `hostName` resolves to the
  // server.
  const isMain = env.FND_PROCESS === undefined || (runsOnce && spec.purpose === 'release')
  if (spec.isService && isMain && hostName !== undefined) return hostName
  const { hasFixedHostName } = policyOf(spec, spec.purpose)
  return hasFixedHostName ? hostNameOf(spec.fnName, env.FND_PROCESS) : undefined
}

function ownHostNameOf(plan: ContainerPlan): string | undefined {
  const fixed = fixedHostNameOf(plan)
  if (!plan.network.startsWith('container:')) return fixed ?? containerName(plan.containerId)
  // Docker gives a container the host name of the one whose network it joins, and refuses another.
  return plan.daemon.isPodman ? fixed : undefined
}

export function createOptions(plan: ContainerPlan): ContainerCreateOptions {
  const { spec, containerId, config, service } = plan
  const isStdio = spec.format !== 'http-stream' || service?.input !== undefined
  const hostName = ownHostNameOf(plan)
  return {
    name: containerName(containerId),
    ...(hostName !== undefined && { Hostname: hostName }),
    Image: plan.image,
    ...environmentOf(plan),
    ...(isConfined(spec, config) ? { User: `${uidOf(spec)}:${containerUid}` } : {}),
    ...(service?.user !== undefined && { User: service.user }),
    ...service?.command,
    ...(service && spec.service?.workingDir && { WorkingDir: spec.service.workingDir }),
    OpenStdin: isStdio || service?.keepsStdinOpen === true,
    StdinOnce: isStdio,
    AttachStdin: isStdio,
    AttachStdout: true,
    AttachStderr: true,
    Tty: service?.input === 'terminal' || service?.hasTerminal === true,
    Labels: {
      ...labelsOf(plan.nodeId, containerId, config.labelTag),
      'fnd.io/app-id': spec.appId,
      [fnLabel]: spec.fnId,
    },
    HostConfig: { ...hostConfig(plan), ...(service && serviceHostConfig(plan, service)) },
  }
}

function environmentOf({ env, service, daemon }: ContainerPlan): {
  Env: string[]
  UnsetEnv?: string[]
} {
  const Env = Object.entries(env).map(([name, value]) => `${name}=${value}`)
  const unset = service?.unsetVariables?.filter(name => !Object.hasOwn(env, name)) ?? []
  if (unset.length === 0) return { Env }
  // Docker removes a variable without a value, but podman would copy it from its own environment.
  return daemon.isPodman ? { Env, UnsetEnv: unset } : { Env: [...Env, ...unset] }
}

function serviceHostConfig(
  { spec, config, limits }: ContainerPlan,
  service: ServicePlan,
): HostConfig {
  const { isReadOnly = false, tmpfs = [], tmpfsOptions, droppedCapabilities } = spec.service ?? {}
  const capabilities = keptCapabilities(droppedCapabilities)
  return {
    Init: service.needsInit,
    ReadonlyRootfs: isReadOnly,
    Tmpfs: Object.fromEntries(tmpfs.map(path => [path, tmpfsOptions?.[path] ?? 'exec,mode=1777'])),
    // Files in /dev/shm count towards the memory limit, so no second limit is needed.
    ShmSize: Math.max(dockerShmMb, spec.memoryMb) * mebibyte,
    CapDrop: ['ALL'],
    CapAdd: capabilities.filter(one => !config.isRootForbidden || one === 'NET_BIND_SERVICE'),
    SecurityOpt: ['no-new-privileges'],
    // `withServiceLimits` replaces this value, but it is in the hash that decides on an adoption.
    PidsLimit: limits.pidsMax * servicePidsFactor,
  }
}

/** Older runc gives a tmpfs the mode of the image's directory, so its owner must be the user. */
function tmpOwner({ spec, config, daemon }: ContainerPlan): string {
  if (daemon.isPodman) return ',U'
  return isConfined(spec, config) ? `,uid=${uidOf(spec)},gid=${containerUid}` : ''
}

interface Bind {
  readonly Source: string
  readonly Target: string
  readonly label: 'z' | 'Z'
  readonly isReadOnly?: boolean | undefined
}

/** Only `Binds` can ask for an SELinux label; only `Mounts` reports a source that is missing. */
function bindMounts(plan: ContainerPlan): HostConfig {
  const { spec, iofsSource, daemon, workingDir = '' } = plan
  const binds: Bind[] = (spec.mount?.dirs ?? []).map(({ path, source, isReadOnly }) => ({
    isReadOnly,
    Source: source,
    Target: resolve('/', workingDir, path),
    label: 'z',
  }))
  if (iofsSource !== undefined) binds.push({ Source: iofsSource, Target: iofsTarget, label: 'Z' })
  const files = plan.fileRoots ? fileBindsOf(plan.fileRoots, plan.containerId, spec) : []
  for (const { source, target, isReadOnly } of files)
    binds.push({ Source: source, Target: target, label: 'Z', isReadOnly })
  if (binds.length === 0) return {}
  if (daemon.hasSelinux)
    return {
      Binds: binds.map(
        one => `${one.Source}:${one.Target}:${one.isReadOnly ? 'ro,' : ''}${one.label}`,
      ),
    }
  return {
    Mounts: binds.map(({ Source, Target, isReadOnly }) => ({
      Type: 'bind',
      Source,
      Target,
      ...(isReadOnly && { ReadOnly: true }),
    })),
  }
}

/**
 * Raw sockets can read and forge the traffic of other apps on the same bridge. So the operator can
 * grant them there, but no setting of a function can.
 */
function functionPrivilegesOf({ spec, config, network }: ContainerPlan): HostConfig {
  if (isConfined(spec, config)) return { CapDrop: ['ALL'], SecurityOpt: ['no-new-privileges'] }
  return config.isPrivileged || network === 'none' ? {} : { CapDrop: ['NET_RAW'] }
}

export function diskLimitOf({ fsMbMax }: DockerConfig): HostConfig {
  return fsMbMax === 0 ? {} : { StorageOpt: { size: `${fsMbMax}M` } }
}

/**
 * Sets the options that daemon.json or containers.conf would otherwise decide. fnd 0.6.0 did not
 * set them, so they stay out of `createOptions`, whose hash decides on an adoption.
 */
export function overrideDefaults(
  { isPodman, hasCgroupV2 }: Pick<EngineFacts, 'isPodman' | 'hasCgroupV2'>,
  host: HostConfig = {},
): HostConfig {
  return {
    IpcMode: 'private',
    ShmSize: Math.max(dockerShmMb * mebibyte, host.Memory ?? 0),
    // Programs read their limits at the top of /sys/fs/cgroup, which would be that of the host.
    ...(hasCgroupV2 && { CgroupnsMode: 'private' }),
    // Docker has no other default for these two modes, and refuses the value `private`.
    ...(isPodman && { PidMode: 'private', UTSMode: 'private' }),
    ...host,
  }
}

function hostConfig(plan: ContainerPlan): HostConfig {
  const { spec, config, limits } = plan
  const inodes = config.tmpInodesMax === 0 ? '' : `,nr_inodes=${config.tmpInodesMax}`
  const { milliCpus, route: { tmpMb } = {} } = spec
  const tmpBytes = tmpMb ? tmpMb * mebibyte : limits.tmpBytesMax
  const ulimit = (Name: string, value: number) => ({ Name, Soft: value, Hard: value })
  return {
    Init: true,
    ReadonlyRootfs: !config.isRootWritable && spec.dialect !== 'iron',
    Tmpfs: { '/tmp': `size=${tmpBytes},exec,mode=1777${tmpOwner(plan)}${inodes}` },
    ...bindMounts(plan),
    ...(plan.service === undefined && functionPrivilegesOf(plan)),
    ...(!spec.hasNoMemoryLimit && {
      Memory: spec.memoryMb * mebibyte,
      MemorySwap: spec.memoryMb * mebibyte,
    }),
    // Workers keep the score of 0.6.0, because another would restart them at an upgrade.
    OomScoreAdj: policyOf(spec, spec.purpose === 'worker' ? 'instance' : spec.purpose).oomScore,
    ...(milliCpus && { CpuPeriod: cpuPeriodUs, CpuQuota: cpuQuotaUs(milliCpus) }),
    ...(plan.cpuShares && { CpuShares: plan.cpuShares }),
    PidsLimit: limits.pidsMax,
    Ulimits: [
      ulimit('nofile', plan.service?.openFilesMax ?? openFilesMaxFor(spec, limits.openFilesMax)),
      ulimit('memlock', config.lockedMemoryBytesMax),
      ulimit('sigpending', config.pendingSignalsMax),
      ulimit('msgqueue', config.messageQueueBytesMax),
      ...(plan.userProcessesMax === undefined ? [] : [ulimit('nproc', plan.userProcessesMax)]),
    ],
    ...diskLimitOf(config),
    NetworkMode: plan.network,
    // Output is read from the attached stream; nothing of it is written to a disk.
    LogConfig: { Type: 'none', Config: {} },
  }
}
