/** Enters the network of a container, to set its rules and to open ports on its own loopback. */

import { closeSync, existsSync, fstatSync, openSync, statSync } from 'node:fs'
import type { ContainerInspectInfo } from 'dockerode'
import { assert, FndError } from '../../../base/errors.ts'
import { systemClock } from '../../../base/time/clock.ts'
import { pollUntil } from '../../../base/time/wait.ts'
import type { DockerConfig } from '../../../config/docker.ts'
import { CLONE_NEWNET } from '../../../linux/constants.ts'
import { readOrEmpty } from '../../../linux/own-cgroups.ts'
import { mustSyscall, syscall } from '../../../linux/syscall.ts'
import type { ContainerNetwork } from '../../network.ts'
import { isInContainer } from '../resources/usage.ts'

const ownNetwork = '/proc/thread-self/ns/net'
const holderStartMsMax = 5000

/** Why this node cannot enter the networks of its containers, or undefined if it can. */
export function whyNetworksAreClosed({ host, iofsDockerDir }: DockerConfig): string | undefined {
  if (host?.kind !== 'unix') return 'the Docker daemon is not on this machine'
  if (iofsDockerDir !== '') return 'fnd itself runs in a container'
  using own = openNamespace(ownNetwork)
  if (syscall('setns', own.fd, CLONE_NEWNET) === 0) return undefined
  return 'fnd does not run as root with CAP_SYS_ADMIN'
}

/** Docker reports a start while the process is still `runc init`, before it becomes the holder. */
export async function waitForHolder(pid: number): Promise<void> {
  const isSettled = () => isHolder(pid) || !existsSync(`/proc/${pid}`)
  await pollUntil(systemClock, isSettled, { pollMs: 5, timeoutMs: holderStartMsMax })
}

/**
 * Runs `listen` in the network namespace of the holder process `pid`. Returns undefined if that is
 * the host's network. Throws `FndError` or a system error.
 */
export function listenInNetworkOf(pid: number, listen: () => Disposable): Disposable | undefined {
  using other = openNamespace(`/proc/${pid}/ns/net`)
  // The daemon's process ids mean nothing here if it runs in another PID namespace.
  if (!isHolder(pid)) {
    const detail = "fnd cannot see the container's processes; set its own REDIS_URL"
    throw new FndError('redis-unavailable', { detail })
  }
  return isOwnNetwork(other.fd) ? undefined : runInNetwork(other.fd, listen)
}

/**
 * The network of a running container or holder, or the reason why fnd cannot enter it. The network
 * can be used until `resources` is disposed of. Throws a system error.
 */
export function openNetworkOf(
  { Id, State, Config, HostsPath, ResolvConfPath, NetworkSettings }: ContainerInspectInfo,
  resources: DisposableStack,
): ContainerNetwork | string {
  const { Pid: pid } = State
  if (!isHolder(pid) && !isInContainer(pid, Id)) return "fnd cannot see the container's processes"
  const { fd } = resources.use(openNamespace(`/proc/${pid}/ns/net`))
  if (isOwnNetwork(fd)) return 'the container uses the network of the host'
  // The parent is the daemon's shim. Unlike fnd under its unit, it can write the daemon's files.
  const parent = /^PPid:\s*(\d+)/m.exec(readOrEmpty(`/proc/${pid}/status`))?.[1]
  return {
    address: Object.values(NetworkSettings.Networks ?? {}).find(one => one.IPAddress)?.IPAddress,
    hostName: Config.Hostname,
    hostsFile: HostsPath ? `/proc/${parent}/root${HostsPath}` : undefined,
    resolverFile: ResolvConfPath ? `/proc/${parent}/root${ResolvConfPath}` : undefined,
    enter: run => runInNetwork(fd, run),
  }
}

function isOwnNetwork(fd: number): boolean {
  return statSync(ownNetwork).ino === fstatSync(fd).ino
}

function runInNetwork<T>(fd: number, run: () => T): T {
  using own = openNamespace(ownNetwork)
  // Only this thread changes its namespace, and a socket stays in the one that it was made in.
  mustSyscall('setns', fd, CLONE_NEWNET)
  try {
    return run()
  } finally {
    assert(syscall('setns', own.fd, CLONE_NEWNET) === 0, 'fnd returns to its own network')
  }
}

function isHolder(pid: number): boolean {
  return readOrEmpty(`/proc/${pid}/cmdline`) === '/hold\0'
}

function openNamespace(path: string): Disposable & { readonly fd: number } {
  const fd = openSync(path, 'r')
  return { fd, [Symbol.dispose]: () => closeSync(fd) }
}
