/** Prepares this host for the process driver: the run directory, the sandbox and the cgroups. */

import { createHash } from 'node:crypto'
import { mkdirSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { FndError } from '../../base/errors.ts'
import type { ExecConfig } from '../../config/config.ts'
import { pidsLimitMax } from '../../model/settings/sections/service.ts'
import { DirectoryWatches } from '../files/directory-watches.ts'
import { removeTree } from '../files/remove-tree.ts'
import { unmountBelow } from '../files/unmount.ts'
import { openFilesHardMax, processesHardMax } from '../host/host.ts'
import { openCgroups } from './cgroups/open.ts'
import { Reaper } from './child.ts'
import { Identities, readPidMax } from './identity.ts'
import type { Refusal } from './namespaces/requirements.ts'
import type { SandboxOptions } from './namespaces/root.ts'
import { SharedPaths } from './namespaces/shared-paths.ts'
import { killAll, pidsWithEnv, pidsWithUid, seesLinkedFile } from './proc.ts'
import { writeRunFiles, writeRuntimeCommands } from './run-files.ts'
import { type OpenedSandbox, openSandbox, plainSandbox } from './sandbox.ts'
import type { ProcessHost } from './specs/process-spec.ts'
import { ownBlock, readIdMaps, UidRange } from './uids.ts'

export interface HostOptions {
  readonly dataDir: string
  readonly config: ExecConfig
  /** This node's id in its cluster. */
  readonly nodeId?: () => number
  /** Called if fnd's systemd unit forbids it to create cgroups. */
  readonly onNotDelegated?: (detail: string) => void
  /** Called if fnd runs as root, and yet cannot isolate functions. */
  readonly onNotIsolated?: (refusal: Refusal) => void
  /** Called if a path of `FND_SHARED_PATHS` is not shared, because it is missing, for example. */
  readonly onPathLeftOut?: (detail: string) => void
  /** Confines less than the host allows; for tests and for `fnd run`. */
  readonly levelMax?: 'namespaces' | 'process'
}

export interface OpenedHost {
  readonly host: ProcessHost
  readonly runDir: string
  /** Why the host allows no namespaces or no cgroups. */
  readonly refusals: { readonly namespaces: string; readonly cgroups: string }
  /** How to get level `namespaces`; empty at that level. */
  readonly isolationHint: string
}

/** `sun_path` holds 107 bytes; the process's name and the FDK's `lsnr.sock.tmp` need this many. */
const socketNameBytes = 40
const sunPathBytesMax = 107
const turnedOff: Refusal = { reason: 'namespaces are turned off', hint: 'use fnd serve' }

/** Removes what an earlier fnd left on this data directory. Rejects with `FndError`. */
export async function openHost(options: HostOptions): Promise<OpenedHost> {
  const runDir = join(options.dataDir, 'run')
  const hash = createHash('sha256').update(options.dataDir).digest()
  const name = `fnd-${hash.toString('hex').slice(0, 12)}`
  const socketsDir = socketsDirFor(runDir, name)
  // Processes that an earlier fnd has left may still be writing below `runDir`.
  const findLeft = () => pidsWithEnv(`FN_LISTENER=unix:${socketsDir}/`)
  for (let left = findLeft(), tries = 0; left.length > 0 && tries < 100; tries++) {
    killAll(left)
    await Bun.sleep(10)
    left = findLeft()
  }
  // Releases up to 0.7.0 could leave a volume mounted in the files that are removed here.
  unmountBelow(join(runDir, 'work'))
  removeTree(runDir)
  const sandboxOptions = await writeRunFiles(runDir)
  const uids = new UidRange(ownBlock(hash.readUInt16BE(0)), readIdMaps())
  const { sandbox, refusal } = chooseSandbox(options, sandboxOptions, uids)
  writeRuntimeCommands(sandboxOptions.binDir, sandbox)
  const groups = openCgroups(name, options.onNotDelegated)
  await groups.cgroups?.sweep()
  if (sandbox.level === 'namespaces' && uids.isExclusive) {
    // Two data directories may get the same block of uids. The instances of another server still
    // have its runtime file, while that of an earlier start was deleted above.
    const isLeftover = (pid: number) => !seesLinkedFile(pid, sandbox.runtimePath)
    killAll(pidsWithUid(uids.first, uids.count).filter(isLeftover))
  }
  removeTree(socketsDir)
  mkdirSync(socketsDir, { recursive: true, mode: 0o700 })
  const { processLimits, tmpBytesMax } = options.config
  const openFilesMax = Math.min(processLimits.openFilesMax, openFilesHardMax())
  // RLIMIT_NPROC counts the processes of a uid, which at level `process` is fnd's own.
  const withoutCgroup = sandbox.level === 'namespaces' ? 'rlimit' : undefined
  const enforcedBy = groups.cgroups?.hasPids === true ? 'cgroup' : withoutCgroup
  const host: ProcessHost = {
    sandbox,
    cgroups: groups.cgroups,
    uids,
    identities: new Identities(options.nodeId ?? (() => 1), readPidMax()),
    reaper: new Reaper(),
    limits: { openFilesMax, tmpBytesMax },
    pids: { ...processLimits, hostMax: Math.min(processesHardMax(), pidsLimitMax + 1), enforcedBy },
    pidsWatches: new DirectoryWatches('files'),
    openFilesHardMax: openFilesHardMax(),
    socketsDir,
  }
  const refusals = { namespaces: refusal?.reason ?? '', cgroups: groups.refusal }
  return { host, runDir, refusals, isolationHint: refusal?.hint ?? '' }
}

function chooseSandbox(options: HostOptions, paths: SandboxOptions, uids: UidRange): OpenedSandbox {
  const isOff = options.levelMax === 'process'
  const opened = isOff
    ? { sandbox: plainSandbox(paths), refusal: turnedOff }
    : openSandbox(paths, uids, sharedPathsOf(options))
  const { refusal } = opened
  if (refusal === undefined) return opened
  if (options.config.isIsolationRequired) {
    throw new FndError('isolation-missing', { detail: `${refusal.reason}; ${refusal.hint}` })
  }
  if (!isOff && process.geteuid?.() === 0) options.onNotIsolated?.(refusal)
  return opened
}

function sharedPathsOf({ config, dataDir, onPathLeftOut }: HostOptions): SharedPaths {
  const onLeftOut = (detail: string) => onPathLeftOut?.(detail)
  return new SharedPaths({ given: config.sharedPaths, dataDir, onLeftOut })
}

/** Under the data directory, unless its path is too long for a socket. */
function socketsDirFor(runDir: string, name: string): string {
  const dir = join(runDir, 'io')
  const isShort = Buffer.byteLength(dir) + socketNameBytes <= sunPathBytesMax
  return isShort ? dir : join(tmpdir(), name)
}
