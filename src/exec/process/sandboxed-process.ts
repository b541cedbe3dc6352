/**
 * A sandboxed process and its host resources: uid, cgroup, socket directory and descriptors. They
 * are released exactly once, when the process has exited for whatever reason.
 */

import { closeSync, mkdirSync, writeSync } from 'node:fs'
import { join } from 'node:path'
import { assert } from '../../base/errors.ts'
import { reportFault } from '../../base/faults.ts'
import { systemClock } from '../../base/time/clock.ts'
import { withTimeout } from '../../base/time/wait.ts'
import { isSystemError } from '../../linux/errors.ts'
import type { Tickets } from '../../runtime/tickets.ts'
import { type Exit, type MeasuredProcess, nodeMemoryText } from '../driver.ts'
import { removeTree } from '../files/remove-tree.ts'
import { cpuQuotaUs } from '../host/cpu-quota.ts'
import { openListenerDir } from '../instances/listener.ts'
import type { FileUse } from '../instances/open-files.ts'
import type { NetworkedProcess } from '../network.ts'
import { oomScores } from '../policy.ts'
import type { Cgroup } from './cgroups/cgroup.ts'
import type { Child } from './child.ts'
import { freezeProcesses, processFinder } from './freeze.ts'
import type { Identity } from './identity.ts'
import { killAndWait } from './kill.ts'
import { LimitWatch } from './limits/limit-watch.ts'
import { pidsLimitOn } from './limits/pids-limit.ts'
import {
  catchesTermination,
  descriptorTarget,
  killAll,
  machineBytes,
  namespaceBytes,
  namespaceCpuMs,
  type Pages,
  pidsWithEnv,
  processCpuMs,
  raiseOomScore,
  scanProcesses,
  sessionBytes,
  sessionPids,
} from './proc.ts'
import type { BindWatch } from './sockets/binds.ts'
import type { ProcessSockets } from './sockets/process-sockets.ts'
import { spawnProcess } from './spawn.ts'
import {
  type Owner,
  openFilesMaxOn,
  type ProcessHost,
  type ProcessSpec,
} from './specs/process-spec.ts'

/** How long draining a dead process's output may delay its release. */
const drainMsMax = 5000
const pipeBytes = 60_000

export class SandboxedProcess implements MeasuredProcess {
  readonly name: string
  readonly child: Child
  /** FN_LISTENER as the process sees it. */
  readonly listener: string
  /** Settles when no process, group, directory or descriptor is left. Never rejects. */
  readonly released: Promise<Exit>
  readonly tickets: Tickets | undefined
  /** Set by whoever stops the process without its owner. Completes a sentence after "because". */
  stopReason: string | undefined
  readonly #host: ProcessHost
  #cgroup: Cgroup | undefined
  /** Settles when the process is in its cgroup. */
  readonly #joined: Promise<void>
  /** Settles when the process is also below its app's cgroup, and has its CPU limit. */
  #placed: Promise<void>
  #hasCpuLimit = false
  #pidsMax: number
  #limitWatch: LimitWatch | undefined
  readonly #uid: number
  readonly #identity: Identity & Disposable
  readonly #socketsDir: string | undefined
  readonly #descriptors = new Set<number>()
  readonly #sockets: ProcessSockets | undefined
  readonly #note = (text: string): void => this.child.note(text)
  #network: NetworkedProcess | undefined
  #stdinFd: number
  readonly #initPid: number | undefined
  #memoryBytesMax: number | undefined
  #isOverMemory = false
  #nodeMemory: string | undefined
  readonly #isShell: boolean
  /** Until this time, the processes that outlive the shell may finish their work. */
  #graceUntilMs = 0

  /**
   * A runtime waits for its job, so it can join its cgroup while it starts; the few megabytes that
   * Bun has allocated until then are charged to fnd. A program runs at once, so it joins the given
   * `cgroup` before exec, which blocks this thread meanwhile.
   */
  constructor(host: ProcessHost, spec: ProcessSpec, cgroup?: Cgroup) {
    this.#host = host
    this.name = spec.name
    this.#isShell = spec.isShell === true
    this.#pidsMax = pidsLimitOn(host.pids, spec.owner).max
    for (const [key, value] of Object.entries(spec.env)) {
      assert(!`${key}${value}`.includes('\0'), 'an environment holds no NUL')
    }
    const isNamespaced = host.sandbox.level === 'namespaces'
    this.#socketsDir = isNamespaced ? undefined : join(host.socketsDir, spec.name)
    this.listener = `unix:${this.#socketsDir ?? '/tmp/iofs'}/lsnr.sock`
    this.#uid = spec.sharedUid ?? host.uids.take()
    this.#identity = host.identities.take(spec.owner)
    this.#cgroup = cgroup
    try {
      if (this.#socketsDir !== undefined) mkdirSync(this.#socketsDir, { mode: 0o700 })
      if (spec.memoryBytesMax !== undefined) this.limitMemory(spec.memoryBytesMax)
      this.#network = this.#joinNetwork(spec.owner)
      const resources = { uid: this.#uid, listener: this.listener, network: this.#network }
      const spawn = (procsFiles: readonly string[]) =>
        spawnProcess(host, spec, { ...resources, identity: this.#identity, procsFiles })
      const spawned = cgroup?.spawnInside(spawn) ?? spawn([])
      this.child = spawned.child
      this.tickets = spawned.tickets
      this.#stdinFd = spawned.stdinFd
      this.#initPid = spawned.initPid
      this.#sockets = spawned.sockets
    } catch (cause) {
      void this.#releaseHost()
      throw cause
    }
    this.#joined = this.#killOnFailure(async () => {
      // The caller of `fnd exec` gets the command's own output only.
      if (spec.owner !== undefined && spec.stdio === undefined) this.#watchLimits(spec.owner, spec)
      raiseOomScore(this.child.pid, spec.oomScore ?? oomScores.instance)
      if (cgroup === undefined) await this.#join(spec.owner)
      this.#limitCpu(spec.owner)
      if (spec.owner !== undefined) this.#limitWatch?.follow(this.#cgroup)
    })
    this.#placed = this.#joined
    this.released = this.child.exited.then(async exit => {
      await this.#placed
      const isKilled = exit.signal === 'SIGKILL' || (this.#isShell && exit.code !== 0)
      await releaseAll([
        async () => {
          if (isKilled && this.outOfMemoryKills() > 0) this.#explainKernelKill()
          while (performance.now() < this.#graceUntilMs && this.#signalGroup(0)) await Bun.sleep(10)
        },
      ])
      await this.#release()
      if (spec.hasStdin && exit.signal !== null && this.child.hasFullHeap) this.#isOverMemory = true
      const nodeMemory = this.#isOverMemory ? undefined : this.#nodeMemory
      return { ...exit, outOfMemory: this.#isOverMemory, ...(nodeMemory && { nodeMemory }) }
    })
  }

  #explainKernelKill(): void {
    if (this.#cgroup?.hasReachedLimit()) this.#isOverMemory = true
    else this.#nodeMemory ??= nodeMemoryText('the kernel killed it')
  }

  endForNode(reason: string, graceMs: number): void {
    if (this.child.hasExited) return
    this.#nodeMemory = reason
    void this.stop(graceMs)
  }

  heldBytes(): number | undefined {
    return readIfRunning(this, () => this.memoryBytes('private'))
  }

  totalBytes(): number {
    const { cgroups } = this.#host
    return cgroups?.hasMemory ? cgroups.memoryBytes() : machineBytes()
  }

  /** 0 if the count cannot be read, for example for lack of descriptors. */
  outOfMemoryKills(): number {
    try {
      return this.#cgroup?.outOfMemoryKills() ?? 0
    } catch (cause) {
      if (!isSystemError(cause)) throw cause
      return 0
    }
  }

  async #join(owner: Owner | undefined): Promise<void> {
    const pidsMax = this.#pidsMax
    const cgroup = await this.#host.cgroups?.create(this.name, pidsMax, owner?.appId)
    this.#cgroup = cgroup
    // A spare may have been claimed meanwhile.
    if (this.#pidsMax !== pidsMax) cgroup?.limitPids(this.#pidsMax)
    if (this.#memoryBytesMax !== undefined) cgroup?.limitMemory(this.#memoryBytesMax)
    await cgroup?.join(this.child.pid)
  }

  /** Nothing runs without its limits. Waiters see the process exit. */
  async #killOnFailure(limit: () => Promise<void>): Promise<void> {
    try {
      await limit()
    } catch (cause) {
      if (!isSystemError(cause)) reportFault(cause, { operation: 'instance start' })
      this.kill()
    }
  }

  /**
   * Gives a spare to an app. Moving it to the app's cgroup takes as long as the whole start, so the
   * start does not wait for the move.
   */
  assignTo(owner: Owner): void {
    const pidsMax = pidsLimitOn(this.#host.pids, owner).max
    if (pidsMax !== this.#pidsMax) this.#cgroup?.limitPids(pidsMax)
    this.#pidsMax = pidsMax
    this.#watchLimits(owner)
    this.#placed = this.#killOnFailure(async () => {
      await this.#joined
      await this.#cgroup?.moveToApp(owner.appId)
      this.#limitCpu(owner)
      this.#limitWatch?.follow(this.#cgroup)
    })
  }

  #watchLimits(owner: Owner, files?: FileUse): void {
    const { pids, pidsWatches } = this.#host
    const limits = {
      pids: pidsLimitOn(pids, owner),
      enforcedBy: pids.enforcedBy,
      openFilesMax: openFilesMaxOn(this.#host, files),
    }
    const watch = new LimitWatch(limits, pidsWatches, this.#note)
    this.#limitWatch = watch
    this.child.onStderr = chunk => watch.onStderr(chunk)
  }

  #limitCpu(owner: Owner | undefined): void {
    const milliCpus = owner?.milliCpus
    if (milliCpus === undefined) return
    this.#cgroup?.limitCpu(cpuQuotaUs(milliCpus))
    this.#hasCpuLimit = true
  }

  /** Even a killed process needs CPU time, to free its memory. */
  #liftCpuLimit(): void {
    if (!this.#hasCpuLimit) return
    this.#hasCpuLimit = false
    try {
      this.#cgroup?.limitCpu(undefined)
    } catch (cause) {
      if (!isSystemError(cause)) throw cause
    }
  }

  limitMemory(bytes: number): void {
    this.#memoryBytesMax = bytes
    try {
      this.#cgroup?.limitMemory(bytes)
    } catch (cause) {
      // Version 1 refuses a limit below current use. Kill the process, as version 2 would.
      if ((cause as NodeJS.ErrnoException).code !== 'EBUSY') throw cause
      this.#isOverMemory = true
      this.kill()
    }
  }

  /** Resident bytes from the cgroup, or else the sum over its processes. */
  memoryBytes(pages?: Pages): number {
    if (this.#cgroup !== undefined && this.#host.cgroups?.hasMemory === true) {
      return this.#cgroup.memoryBytes()
    }
    return this.#countedBytes(pages)
  }

  /** CPU time of its processes, except the few that exited without a parent to reap them. */
  cpuMs(): number {
    const { pid } = this.child
    const isNamespaced = this.#host.sandbox.level === 'namespaces'
    return isNamespaced ? namespaceCpuMs(pid) : processCpuMs(pid)
  }

  /** False for a spare runtime. */
  get hasMemoryLimit(): boolean {
    return this.#memoryBytesMax !== undefined
  }

  /** Kills the process if it is over its limit. For hosts without a memory cgroup. */
  watchMemory(): void {
    if (this.#memoryBytesMax === undefined || this.child.hasExited) return
    if (this.#countedBytes() <= this.#memoryBytesMax) return
    this.#isOverMemory = true
    this.kill()
  }

  /** Writes to the process's stdin and closes it, once every limit is in force. Ignores EPIPE. */
  async sendJob(text: string): Promise<void> {
    await this.#joined
    if (this.#stdinFd < 0) return
    const fd = this.#stdinFd
    this.#stdinFd = -1
    const bytes = Buffer.from(text)
    const finish = () => closeSync(fd)
    if (bytes.length <= pipeBytes) {
      try {
        writeSync(fd, bytes)
      } catch (cause) {
        if ((cause as NodeJS.ErrnoException).code !== 'EPIPE') throw cause
      } finally {
        finish()
      }
      return
    }
    // More than a pipe holds: the runtime reads while a thread of the pool writes.
    Bun.write(Bun.file(fd), bytes).then(finish, finish)
  }

  /** Gives a spare its code, and the network of its app. */
  attach(fnDir: string, owner: Owner): void {
    this.#network = this.#joinNetwork(owner)
    if (this.#network !== undefined) this.#sockets?.connect(this.#network)
    const hosts = { hostsFile: this.#network?.hostsFile, identity: this.#identity }
    this.#host.sandbox.attach(this.child.pid, fnDir, hosts)
  }

  #joinNetwork(owner: Owner | undefined): NetworkedProcess | undefined {
    return owner?.appNetwork?.addProcess(this.#uid, this.#note, this.#identity.hostName)
  }

  /** Opens the directory in which the function creates its socket. */
  openSocketsDir(): number | undefined {
    return openListenerDir(this.#socketsDir ?? `/proc/${this.child.pid}/root/tmp/iofs`)
  }

  /** The port on which the process listens, once it does. */
  port(): number | undefined {
    return this.binds?.ports.find(one => this.binds?.isListening(this.child.pid, one))
  }

  /** Undefined if the ports of the process are not remapped. */
  get binds(): BindWatch | undefined {
    return this.#sockets?.binds
  }

  /** Keeps a descriptor open until the process is released. */
  keep(fd: number): void {
    this.#descriptors.add(fd)
  }

  async freeze(): Promise<AsyncDisposable> {
    const { pid } = this.child
    // Orphans become children of the init, and without one they keep their environment.
    if (this.#host.sandbox.level === 'namespaces')
      return freezeProcesses(await processFinder([pid, this.#initPid ?? pid]))
    // The reader of the lifeline keeps running, so that it kills the others if fnd crashes now.
    const lifeline = descriptorTarget(process.pid, this.#stdinFd)
    const isReader = (one: number) =>
      lifeline !== undefined && one !== pid && descriptorTarget(one, 3) === lifeline
    const find = await processFinder([pid], `FN_LISTENER=${this.listener}`)
    return freezeProcesses(() => find().filter(one => !isReader(one)))
  }

  /** Orphans become children of the init, and without one they keep their environment. */
  pids(): number[] {
    const { pid } = this.child
    // With two scans, a daemon whose parent exits in between would be in neither.
    const processes = scanProcesses()
    const orphans =
      this.#host.sandbox.level === 'namespaces'
        ? sessionPids(this.#initPid ?? pid, processes)
        : pidsWithEnv(`FN_LISTENER=${this.listener}`)
    return [...new Set([...sessionPids(pid, processes), ...orphans])]
  }

  kill(): void {
    if (this.#host.sandbox.level === 'process') killAll(sessionPids(this.child.pid))
    this.child.kill('SIGKILL')
    this.#liftCpuLimit()
  }

  async stop(graceMs: number): Promise<void> {
    if (graceMs > 0) await releaseAll([() => this.#terminate(graceMs)])
    else this.#graceUntilMs = 0
    if (!this.child.hasExited) this.kill()
    await this.released
  }

  async #terminate(graceMs: number): Promise<void> {
    this.#graceUntilMs = this.#isShell ? performance.now() + graceMs : 0
    if (this.#isShell && !this.child.hasExited) {
      this.#signalGroup('SIGTERM')
      await withTimeout(systemClock, this.released, graceMs)
    } else if (catchesTermination(this.child.pid)) {
      this.child.kill('SIGTERM')
      await withTimeout(systemClock, this.released, graceMs)
    }
  }

  /** False if no process is left in the group of the first one. */
  #signalGroup(signal: 'SIGTERM' | 0): boolean {
    try {
      return process.kill(-this.child.pid, signal)
    } catch (cause) {
      if (!isSystemError(cause)) throw cause
      return false
    }
  }

  #countedBytes(pages?: Pages): number {
    const { pid } = this.child
    const isNamespaced = this.#host.sandbox.level === 'namespaces'
    return isNamespaced ? namespaceBytes(pid, pages) : sessionBytes(pid, pages)
  }

  /** Without a pid namespace, the other processes are found by session and by environment. */
  async #killRest(): Promise<void> {
    if (this.#host.sandbox.level !== 'process') return
    await killAndWait(() => this.pids())
  }

  /** The init is gone only when all other processes of its namespace are. */
  async #killInit(pid: number): Promise<void> {
    const { reaper } = this.#host
    process.kill(pid, 'SIGKILL')
    try {
      await reaper.wait(pid)
    } catch (cause) {
      // Nothing else reaps the init, and its user id must not be reused while its processes run.
      await reaper.wait(pid)
      throw cause
    }
  }

  #release(): Promise<void> {
    const { child } = this
    return releaseAll([
      () => this.#liftCpuLimit(),
      () => this.#initPid === undefined || this.#killInit(this.#initPid),
      () => this.#killRest(),
      () => withTimeout(systemClock, child.drained, drainMsMax),
      () => child.abandonOutput().then(() => child.drained),
      () => this.#limitWatch?.close(),
      () => {
        if (this.#stdinFd >= 0) closeSync(this.#stdinFd)
        this.#stdinFd = -1
        for (const fd of this.#descriptors) closeSync(fd)
      },
      () => this.#sockets?.close(),
      () => this.#releaseHost(),
    ])
  }

  #releaseHost(): Promise<void> {
    return releaseAll([
      () => this.#cgroup?.remove(),
      () => this.#socketsDir === undefined || removeTree(this.#socketsDir),
      () => this.#network?.[Symbol.dispose](),
      () => this.#host.uids.release(this.#uid),
      () => this.#identity[Symbol.dispose](),
    ])
  }
}

/** Runs the steps in order. One that fails must not keep the others from freeing their part. */
async function releaseAll(steps: readonly (() => unknown)[]): Promise<void> {
  for (const step of steps) {
    try {
      await step()
    } catch (cause) {
      reportFault(cause, { operation: 'instance stop' })
    }
  }
}

/** Undefined if the process has exited or the read fails, for example for lack of descriptors. */
export function readIfRunning<T>(
  sandboxed: { readonly child: Pick<Child, 'hasExited'> },
  read: () => T,
): T | undefined {
  if (sandboxed.child.hasExited) return undefined
  try {
    return read()
  } catch (cause) {
    if (!isSystemError(cause)) throw cause
    return undefined
  }
}
