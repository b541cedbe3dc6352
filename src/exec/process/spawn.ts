/** Starts a process in the sandbox, with its pipes, shared memory and the watch on its ports. */

import { closeSync, fchownSync, openSync } from 'node:fs'
import { isSystemError } from '../../linux/errors.ts'
import { makePipe, makeSharedMemory } from '../../linux/syscall.ts'
import { Tickets, ticketsBytes } from '../../runtime/tickets.ts'
import type { NetworkedProcess } from '../network.ts'
import { Child } from './child.ts'
import type { Identity } from './identity.ts'
import { pidsLimitOn, uidProcessesMaxOn } from './limits/pids-limit.ts'
import { killAll } from './proc.ts'
import type { ChildLimits } from './sandbox.ts'
import { ProcessSockets } from './sockets/process-sockets.ts'
import { openChannel, receiveWatch } from './sockets/socket-calls.ts'
import { openFilesMaxOn, type ProcessHost, type ProcessSpec } from './specs/process-spec.ts'

/** What the host has set aside for one process. */
export interface SpawnResources {
  readonly uid: number
  readonly identity: Identity
  /** FN_LISTENER as the process sees it. */
  readonly listener: string
  readonly network: NetworkedProcess | undefined
  /** The `cgroup.procs` files of the groups that the process joins before exec. */
  readonly procsFiles: readonly string[]
}

export interface SpawnedProcess {
  readonly child: Child
  readonly initPid: number | undefined
  /** fnd's end of the runtime's stdin or of the lifeline; -1 for none. */
  readonly stdinFd: number
  readonly tickets: Tickets | undefined
  readonly sockets: ProcessSockets | undefined
}

/** Throws a system error, and then leaves no process and no descriptor. */
export function spawnProcess(
  host: ProcessHost,
  spec: ProcessSpec,
  { uid, identity, listener, network, procsFiles }: SpawnResources,
): SpawnedProcess {
  const { sandbox, reaper } = host
  const opened: number[] = []
  const open = (pipe = makePipe()) => {
    opened.push(pipe.readFd, pipe.writeFd)
    return pipe
  }
  let kept: readonly number[] = []
  let pids: readonly number[] = []
  let sockets: ProcessSockets | undefined
  // A spare gets its network later, when it is too late for a seccomp filter.
  const isSpareInSandbox = spec.owner === undefined && sandbox.level === 'namespaces'
  const isWatched = spec.mayListen === true || network !== undefined || isSpareInSandbox
  const channel = isWatched ? openChannel() : undefined
  if (channel !== undefined) opened.push(channel.ownFd, channel.childFd)
  try {
    const hasTerminal = spec.stdio?.terminalPath !== undefined
    const stdout = open(hasTerminal ? spec.stdio?.openOutput() : undefined)
    const stderr = open()
    const hasPipe = spec.hasStdin || spec.hasLifeline
    const pipe = hasPipe ? open(makePipe({ blocks: true })) : { readFd: -1, writeFd: -1 }
    if (sandbox.level === 'namespaces') {
      // So that the process can open them again by a path such as /dev/stdout.
      const fds = [stdout.writeFd, stderr.writeFd, ...(spec.stdio ? [spec.stdio.childFd] : [])]
      for (const fd of fds) fchownSync(fd, uid, uid)
    }
    const cgroupFds = procsFiles.map(path => {
      const fd = openSync(path, 'w')
      opened.push(fd)
      return fd
    })
    const shared = spec.hasStdin ? shareTickets(opened) : undefined
    const { pid, initPid } = sandbox.spawn({
      ...spec,
      env: { ...spec.env, FN_LISTENER: listener },
      stdinFd: spec.hasStdin ? pipe.readFd : (spec.stdio?.childFd ?? -1),
      stdoutFd: stdout.writeFd,
      stderrFd: (hasTerminal ? stdout : stderr).writeFd,
      extraFd: spec.hasStdin ? (shared?.fd ?? -1) : pipe.readFd,
      hasTerminal,
      cgroupFds,
      bindsFd: channel?.childFd ?? -1,
      limits: childLimitsOf(host, spec),
      uid,
      identity,
      hostsFile: network?.hostsFile,
      isSpare: spec.owner === undefined,
    })
    pids = initPid === undefined ? [pid] : [pid, initPid]
    const watchFd = channel === undefined ? undefined : receiveWatch(channel.ownFd)
    if (watchFd !== undefined) sockets = new ProcessSockets(watchFd, spec)
    if (network !== undefined) sockets?.connect(network)
    const child = new Child(pid, { stdout: stdout.readFd, stderr: stderr.readFd }, reaper)
    kept = [stdout.readFd, stderr.readFd, pipe.writeFd]
    return { child, initPid, stdinFd: pipe.writeFd, tickets: shared?.tickets, sockets }
  } catch (cause) {
    killAll(pids)
    for (const pid of pids) void reaper.wait(pid)
    sockets?.close()
    throw cause
  } finally {
    for (const fd of opened) if (!kept.includes(fd)) closeSync(fd)
  }
}

function childLimitsOf(host: ProcessHost, spec: ProcessSpec): ChildLimits {
  const limit = pidsLimitOn(host.pids, spec.owner)
  return {
    ...host.limits,
    pidsMax: uidProcessesMaxOn(host.pids, limit, spec.sharedUid !== undefined),
    openFilesMax: openFilesMaxOn(host, spec),
  }
}

/** Undefined where the host refuses shared memory; calls then stay with their first instance. */
function shareTickets(opened: number[]): { fd: number; tickets: Tickets } | undefined {
  try {
    const fd = makeSharedMemory(ticketsBytes)
    opened.push(fd)
    return { fd, tickets: new Tickets(fd) }
  } catch (cause) {
    if (!isSystemError(cause)) throw cause
    return undefined
  }
}
